package s3fence

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/base"
)

// Bucket is the subset of an object store that this package needs. Implementations must be safe for
// concurrent use. See the package documentation for one based on aws-sdk-go-v2.
//
// Reuse your Bucket, and make it a pointer or another comparable value. Otherwise Update can't tell
// that it has already tested the store, and uploads every write twice.
type Bucket interface {
	// Get returns an entire object and its ETag, or an empty ETag if the object does not exist. It
	// must not read from a cache.
	Get(ctx context.Context, key string) (body []byte, etag string, err error)
	// Put stores an object if its ETag still matches etag. An empty etag means the object must not
	// exist. Put returns ErrChanged on a failed precondition (412) or a write conflict (409). After
	// any other error, the outcome is unknown.
	Put(ctx context.Context, key string, body []byte, etag string) error
}

// ErrChanged is returned by Bucket.Put if the object has changed.
var ErrChanged = errors.New("the object has changed meanwhile")

// Update reads the object at key, passes its content to change (nil if it does not exist), and
// stores the result. It retries on conflict, so change may be called more than once. It blocks
// until the object is stored, an error occurs or ctx is done.
//
// If the object has a higher fencing token, Update writes nothing and returns an error matching
// distlock.ErrStaleFence. Errors from change are returned as is. After a bucket or context error,
// the outcome is unknown. If the store rejects 16 writes without the object changing, which takes
// up to 9 seconds, the error matches distlock.ErrInvalid.
//
// Update tests that the store enforces preconditions, by repeating the first creation and the first
// replacement through b. If the store accepts the repeat, the error matches distlock.ErrInvalid
// although the content was stored. Later writes then fail in the same way.
//
// A client may retry a write that already succeeded. Update detects this only within the next 15
// writes. Beyond that, it reapplies change or returns ErrStaleFence even though the write was
// stored. Disable client retries if one holder updates the same object from multiple goroutines.
func Update(ctx context.Context, b Bucket, key string, fence distlock.Fence, change func(old []byte) ([]byte, error)) error {
	const most = 1<<53 - 1
	if fence == 0 || fence > most {
		return fmt.Errorf("%w fence %d: must be between 1 and %d", distlock.ErrInvalid, fence, uint64(most))
	}
	nonce := rand.Text()
	var content []byte // what change returned for the version whose ETag is source
	var source string
	var retry retries
	for try := 0; ; try++ {
		body, etag, err := b.Get(ctx, key)
		if err != nil {
			return fmt.Errorf("object %q: %w", key, err)
		}
		var old object
		if etag != "" {
			if old, err = decode(body); err != nil {
				return fmt.Errorf("object %q: %w", key, err)
			}
		}
		switch {
		case slices.Contains(old.nonces, nonce):
			return nil // an earlier attempt at this write succeeded
		case old.fence > fence:
			return fmt.Errorf("object %q: %w", key, &base.OvertakenError{Fence: uint64(fence), Admitted: uint64(old.fence)})
		}
		// If the ETag is unchanged, an earlier attempt may still be applied, so we must resend the same
		// content.
		if try == 0 || etag != source {
			if content, err = change(old.content); err != nil {
				return err
			}
			source = etag
		}
		next := object{fence, withNonce(nonce, old.nonces), content}
		err = b.Put(ctx, key, next.encode(), etag)
		if err == nil {
			if err := checkPrecondition(ctx, b, key, next, etag); err != nil {
				return fmt.Errorf("object %q: %w", key, err)
			}
			return nil
		}
		if !errors.Is(err, ErrChanged) {
			return fmt.Errorf("object %q: %w", key, err)
		}
		if err := retry.wait(ctx, body, etag); err != nil {
			return fmt.Errorf("object %q: %w", key, err)
		}
	}
}

// Put replaces the content of the object at key. See Update for blocking and errors.
func Put(ctx context.Context, b Bucket, key string, fence distlock.Fence, content []byte) error {
	return Update(ctx, b, key, fence, func([]byte) ([]byte, error) { return content, nil })
}

// Get returns an object's content and fencing token, or nil and 0 if it does not exist.
func Get(ctx context.Context, b Bucket, key string) ([]byte, distlock.Fence, error) {
	body, etag, err := b.Get(ctx, key)
	if err != nil || etag == "" {
		return nil, 0, err
	}
	o, err := decode(body)
	if err != nil {
		return nil, 0, fmt.Errorf("object %q: %w", key, err)
	}
	return o.content, o.fence, nil
}

// object is the decoded form of a stored object, which is a header line followed by the content.
type object struct {
	fence   distlock.Fence
	nonces  []string // identify the most recent writes, newest first
	content []byte
}

const (
	mark       = "distlock-fence"
	keptNonces = 16
)

// withNonce returns the nonces of an object after one more write.
func withNonce(nonce string, earlier []string) []string {
	return append([]string{nonce}, earlier[:min(len(earlier), keptNonces-1)]...)
}

func (o object) encode() []byte {
	return append(fmt.Appendf(nil, "%s %d %s\n", mark, o.fence, strings.Join(o.nonces, ",")), o.content...)
}

func decode(body []byte) (object, error) {
	line, content, _ := bytes.Cut(body, []byte("\n"))
	if words := strings.Split(string(line), " "); len(words) == 3 && words[0] == mark && words[2] != "" {
		if fence, err := strconv.ParseUint(words[1], 10, 64); err == nil && fence > 0 {
			return object{distlock.Fence(fence), strings.Split(words[2], ","), content}, nil
		}
	}
	return object{}, fmt.Errorf("%w object: no fencing token on its first line; it was not written by s3fence", distlock.ErrInvalid)
}
