package storetest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/contrib/s3fence"
)

// bucket is a minimal S3 client that does not sign its requests.
type bucket struct {
	url    string
	client *http.Client
}

func (b *bucket) do(ctx context.Context, method, key string, body []byte, header ...string) (*http.Response, []byte, error) {
	r, err := http.NewRequestWithContext(ctx, method, b.url+"/"+key, bytes.NewReader(body))
	if err != nil {
		return nil, nil, err
	}
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	resp, err := b.client.Do(r)
	if err != nil {
		return nil, nil, err
	}
	defer resp.Body.Close()
	answer, err := io.ReadAll(resp.Body)
	return resp, answer, err
}

func (b *bucket) Get(ctx context.Context, key string) ([]byte, string, error) {
	resp, body, err := b.do(ctx, http.MethodGet, key, nil)
	switch {
	case err != nil:
		return nil, "", err
	case resp.StatusCode == http.StatusNotFound && bytes.Contains(body, []byte("NoSuchKey")):
		return nil, "", nil
	case resp.StatusCode != http.StatusOK:
		return nil, "", fmt.Errorf("%s: %s", resp.Status, body)
	}
	return body, resp.Header.Get("ETag"), nil
}

func (b *bucket) Put(ctx context.Context, key string, body []byte, etag string) error {
	condition := []string{"If-Match", etag}
	if etag == "" {
		condition = []string{"If-None-Match", "*"}
	}
	resp, answer, err := b.do(ctx, http.MethodPut, key, body, condition...)
	switch {
	case err != nil:
		return err
	case resp.StatusCode == http.StatusPreconditionFailed, resp.StatusCode == http.StatusConflict:
		return s3fence.ErrChanged
	case resp.StatusCode != http.StatusOK:
		return fmt.Errorf("%s: %s", resp.Status, answer)
	}
	return nil
}

// serve returns a bucket on a gofakes3 HTTP server, with the middleware around.
func serve(t *testing.T, around func(http.Handler) http.Handler) *bucket {
	t.Helper()
	store := s3mem.New()
	if err := store.CreateBucket("shop"); err != nil {
		t.Fatal(err)
	}
	server := httptest.NewServer(around(gofakes3.New(store).Server()))
	t.Cleanup(server.Close)
	transport := &http.Transport{MaxIdleConnsPerHost: 8}
	t.Cleanup(transport.CloseIdleConnections)
	return &bucket{url: server.URL + "/shop", client: &http.Client{Transport: transport}}
}

func asItIs(h http.Handler) http.Handler { return h }

// A fence in the metadata is not safe: a newer holder that writes the same content keeps the ETag.
func TestS3MetadataIsNotEnough(t *testing.T) {
	b := newBucket(t)
	const name = "X-Amz-Meta-Distlock-Fence"
	put := func(fence, content string, condition ...string) int {
		resp, _, err := b.do(t.Context(), http.MethodPut, "state", []byte(content), append(condition, name, fence)...)
		if err != nil {
			t.Fatal(err)
		}
		return resp.StatusCode
	}
	read := func() (fence, etag string) {
		resp, _, err := b.do(t.Context(), http.MethodHead, "state", nil)
		if err != nil {
			t.Fatal(err)
		}
		return resp.Header.Get(name), resp.Header.Get("ETag")
	}
	put("4", "x", "If-None-Match", "*")
	_, oldETag := read() // the holder of fence 5 reads fence 4, and is paused
	_, etag := read()
	if code := put("7", "x", "If-Match", etag); code != http.StatusOK {
		t.Fatalf("the newer write is answered %d", code)
	}
	if fence, _ := read(); fence != "7" {
		t.Fatalf("the fence is %q", fence)
	}
	if code := put("5", "late", "If-Match", oldETag); code != http.StatusOK {
		t.Errorf("the older write is answered %d", code)
	}
	if fence, _ := read(); fence != "5" {
		t.Errorf("the fence is %q", fence)
	}
}

// Eight writers increment a counter over HTTP.
func TestS3Writers(t *testing.T) {
	var mu sync.Mutex
	var audit []string // the stored writes, in order
	b := serve(t, func(h http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method != http.MethodPut {
				h.ServeHTTP(w, r)
				return
			}
			body, err := io.ReadAll(r.Body)
			if err != nil {
				t.Error(err)
			}
			r.Body = io.NopCloser(bytes.NewReader(body))
			answer := httptest.NewRecorder()
			mu.Lock() // so that the audit has the server's order
			defer mu.Unlock()
			h.ServeHTTP(answer, r)
			if answer.Code == http.StatusOK {
				audit = append(audit, strings.Fields(string(body))[1])
			}
			w.WriteHeader(answer.Code)
			_, _ = w.Write(answer.Body.Bytes())
		})
	})
	count := writers(t, 2_000, func(ctx context.Context, fence distlock.Fence) error {
		return s3fence.Update(ctx, b, "n", fence, func(old []byte) ([]byte, error) {
			n, err := strconv.Atoi("0" + string(old))
			return strconv.AppendInt(nil, int64(n+1), 10), err
		})
	})
	if n, _, err := s3fence.Get(t.Context(), b, "n"); string(n) != strconv.Itoa(count) || err != nil {
		t.Errorf("the counter is %s, %v, and %d writes were admitted", n, err, count)
	}
	if len(audit) != count {
		t.Errorf("%d writes were stored, and %d admitted", len(audit), count)
	}
	rises(t, audit)
}

func TestS3Verify(t *testing.T) {
	if err := s3fence.Verify(t.Context(), newBucket(t), "check"); err != nil {
		t.Error(err)
	}
	for _, unconditional := range []string{"If-Match", "If-None-Match"} {
		b := serve(t, func(h http.Handler) http.Handler {
			return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				r.Header.Del(unconditional)
				h.ServeHTTP(w, r)
			})
		})
		if err := s3fence.Verify(t.Context(), b, "check"); !errors.Is(err, distlock.ErrInvalid) {
			t.Errorf("of a server without %s: %v", unconditional, err)
		}
		created, replaced := s3fence.Put(t.Context(), b, "a", 7, nil), s3fence.Put(t.Context(), b, "a", 7, nil)
		if !errors.Is(errors.Join(created, replaced), distlock.ErrInvalid) {
			t.Errorf("Put() without %s = %v and %v, want one ErrInvalid", unconditional, created, replaced)
		}
	}
}
