package s3fence

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/godistlock/distlock"
)

// misread is a Bucket that alters the results of Get.
type misread struct {
	Bucket
	alter func(body []byte, etag string) ([]byte, string)
}

func (b misread) Get(ctx context.Context, key string) ([]byte, string, error) {
	body, etag, err := b.Bucket.Get(ctx, key)
	body, etag = b.alter(body, etag)
	return body, etag, err
}

// withoutQuotes returns a view of b that refuses ETags in quotes, although its Get returns them.
func withoutQuotes(b *bucket) Bucket {
	return intercepted{b, func(body []byte, etag string) error {
		if etag != "" {
			etag = `"` + etag + `"`
		}
		return b.Put(context.Background(), "k", body, etag)
	}}
}

func TestRetriesWithoutProgressEnd(t *testing.T) {
	reads := 0
	for name, c := range map[string]struct {
		store func(*bucket) Bucket
		says  string
	}{
		"refuses quotes": {withoutQuotes, "quotes"},
		"no ETag": {func(b *bucket) Bucket {
			return misread{b, func(body []byte, _ string) ([]byte, string) { return body, "" }}
		}, "no ETag"},
		"another ETag each time": {func(b *bucket) Bucket {
			return misread{b, func(body []byte, _ string) ([]byte, string) { return body, rand.Text() }}
		}, "its own ETag"},
		"two outdated caches": {func(b *bucket) Bucket {
			return misread{b, func([]byte, string) ([]byte, string) {
				reads++
				body := object{1, []string{fmt.Sprint(reads % 2)}, nil}.encode()
				return body, etag(string(body))
			}}
		}, "cache"},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
			defer cancel()
			b := newBucket()
			appendText(t, b, "A")
			for _, err := range []error{Put(ctx, c.store(b), "k", 7, nil), Verify(ctx, c.store(b), "k")} {
				if !errors.Is(err, distlock.ErrInvalid) || !strings.Contains(err.Error(), c.says) {
					t.Errorf("%s: got %v, want ErrInvalid containing %q", name, err, c.says)
				}
			}
			want(t, b, "k", "A", 7)
		})
	}
}

// The store accepts each creation, but loses the object.
func TestVerifyEndsIfTheObjectNeverAppears(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBucket()
		reads := 0
		err := Verify(t.Context(), misread{b, func([]byte, string) ([]byte, string) {
			if reads++; reads > 1000 {
				t.Fatal("Verify does not end")
			}
			clear(b.objects)
			return nil, ""
		}}, "k")
		if !errors.Is(err, distlock.ErrInvalid) {
			t.Errorf("got %v, want ErrInvalid", err)
		}
	})
}

// The error advises this Bucket.
func TestAStoreThatRefusesQuotesWorksWithoutThem(t *testing.T) {
	store := withoutQuotes(newBucket())
	b := intercepted{store, func(body []byte, etag string) error {
		return store.Put(t.Context(), "k", body, strings.Trim(etag, `"`))
	}}
	if err := Verify(t.Context(), b, "k"); err != nil {
		t.Error(err)
	}
	appendText(t, b, "A")
	appendText(t, b, "B")
	want(t, b, "k", "AB", 7)
}

// Each write of another holder causes several conflicts before it changes the object.
func TestRetriesGoOnWhileOthersWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBucket()
		puts := 0
		appendText(t, intercepted{b, func(body []byte, etag string) error {
			if puts++; puts > 100 {
				return b.Put(t.Context(), "k", body, etag)
			}
			if puts%10 == 0 {
				appendText(t, b, "B")
			}
			return ErrChanged
		}}, "A")
		want(t, b, "k", "BBBBBBBBBBA", 7)
	})
}
