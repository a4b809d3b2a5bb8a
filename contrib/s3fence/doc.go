// Package s3fence makes an object store reject the late writes of a holder that has lost its lock.
// It uses conditional writes, such as If-Match and If-None-Match in S3. It is meant for small
// objects that are updated in place, such as states, manifests and pointers.
//
//	err = cluster.Do(ctx, "tenant-7", func(ctx context.Context, fence distlock.Fence) error {
//		return s3fence.Update(ctx, bucket, "tenant-7.json", fence, func(old []byte) ([]byte, error) {
//			return changed(old) // nil when there is no object yet
//		})
//	})
//
// # How it works
//
// An object begins with a line that has the fence of its writer and the nonces of the latest
// writes:
//
//	distlock-fence 1795400835142333 KT5PMYVBEDFCJD7JPEJPWG5W2Q
//
// A write first reads this line, and fails with distlock.ErrStaleFence if the stored fence is
// greater. Then it writes on the condition that the ETag has not changed. Every write changes the
// ETag, so a holder that was paused between the two steps cannot overwrite a newer one. If the
// condition fails, the write starts again, as long as the object changes and ctx has not ended.
//
// The fence is not in the metadata, because an S3 ETag covers only the content. A newer holder that
// writes or restores the same content would keep the ETag. A late write would then succeed and
// lower the fence. The nonce gives each write a different ETag. It also lets a write recognize its
// own first copy after the client has resent it, which counts as success.
//
// An object loses its fence if other code overwrites or deletes it, or a lifecycle rule does. So
// instead of deleting it, call Put with empty content. Readers use Get, or skip the first line.
//
// Get shows no fence, so Get followed by Put can lose an update. If you need the content outside
// Update, first write it back unchanged with Update; that creates an empty object if none exists.
// Do the same before a slow function, which otherwise starts again whenever an old holder writes.
//
// Each write downloads and uploads the whole object. If data is large or must be served unchanged,
// write it under a new, unique name without a condition. Then use Update on a small object that
// points to it.
//
// # A Bucket for aws-sdk-go-v2
//
//	type bucket struct {
//		client *s3.Client
//		name   string
//	}
//
//	func (b bucket) Get(ctx context.Context, key string) ([]byte, string, error) {
//		out, err := b.client.GetObject(ctx, &s3.GetObjectInput{Bucket: &b.name, Key: &key})
//		var none *types.NoSuchKey
//		switch {
//		case errors.As(err, &none):
//			return nil, "", nil
//		case err != nil:
//			return nil, "", err
//		}
//		defer out.Body.Close()
//		body, err := io.ReadAll(out.Body)
//		return body, aws.ToString(out.ETag), err
//	}
//
//	func (b bucket) Put(ctx context.Context, key string, body []byte, etag string) error {
//		in := &s3.PutObjectInput{Bucket: &b.name, Key: &key, Body: bytes.NewReader(body)}
//		if etag == "" {
//			in.IfNoneMatch = aws.String("*")
//		} else {
//			in.IfMatch = &etag
//		}
//		_, err := b.client.PutObject(ctx, in)
//		var refused *awshttp.ResponseError // of github.com/aws/aws-sdk-go-v2/aws/transport/http
//		if errors.As(err, &refused) &&
//			(refused.HTTPStatusCode() == 412 || refused.HTTPStatusCode() == 409) {
//			return s3fence.ErrChanged
//		}
//		return err
//	}
//
// Some S3-compatible stores silently ignore conditions. Others, such as SeaweedFS 4.09, accept
// several concurrent writes with the same condition. So call Verify once at startup.
// Some versions of Ceph RGW and DigitalOcean Spaces return an ETag in quotes, but accept it only
// without them. Verify reports that too. For such a store, let Put send strings.Trim(etag, `"`).
//
// In Google Cloud Storage, use the object's generation as the ETag, with the condition
// x-goog-if-generation-match (0 means that the object must not exist). In Azure Blob Storage, use
// the ETag with If-Match and If-None-Match: *. Both values change with every write, so in these
// stores a fence in the metadata would work too.
package s3fence
