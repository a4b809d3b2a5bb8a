package s3fence

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/godistlock/distlock"
)

func TestWritesFailWhileTheStoreIgnoresPreconditions(t *testing.T) {
	b := newBucket()
	b.objects["old"] = string(object{5, []string{"c", "b", "a"}, nil}.encode())
	b.unconditional = true
	for _, key := range []string{"old", "old", "new", "new", "another"} {
		if err := Put(t.Context(), b, key, 7, []byte("x")); !errors.Is(err, distlock.ErrInvalid) {
			t.Errorf("Put(%q) = %v, want ErrInvalid", key, err)
		}
		want(t, b, key, "x", 7)
	}
	b.unconditional = false
	if err := Put(t.Context(), b, "old", 7, nil); err != nil {
		t.Errorf("Put() after the fix = %v, want nil", err)
	}
}

func TestEachKindOfPreconditionIsTested(t *testing.T) {
	for _, ignoresIfMatch := range []bool{false, true} {
		b := newBucket()
		lax := &intercepted{b, func(body []byte, etag string) error {
			b.unconditional = (etag != "") == ignoresIfMatch
			return b.Put(t.Context(), "k", body, etag)
		}}
		for _, isReplacement := range []bool{false, true} {
			err := Put(t.Context(), lax, "k", 7, nil)
			if got, want := errors.Is(err, distlock.ErrInvalid), isReplacement == ignoresIfMatch; got != want {
				t.Errorf("ignoring If-Match: %t, replacing: %t: Put() = %v, want ErrInvalid: %t", ignoresIfMatch, isReplacement, err, want)
			}
		}
	}
}

func TestABucketIsTestedOnlyOnce(t *testing.T) {
	b := newBucket()
	for i := range 100 {
		if err := Put(t.Context(), b, fmt.Sprint(i/2), 7, nil); err != nil {
			t.Fatal(err)
		}
	}
	if b.puts != 102 {
		t.Errorf("100 writes took %d uploads, want 102", b.puts)
	}
}

func TestAFailedTestIsRepeated(t *testing.T) {
	b := newBucket()
	b.unconditional = true
	calls := 0
	flaky := &intercepted{b, func(body []byte, etag string) error {
		if calls++; calls == 2 {
			return context.DeadlineExceeded
		}
		return b.Put(t.Context(), "k", body, etag)
	}}
	for _, want := range []error{nil, distlock.ErrInvalid} {
		clear(b.objects)
		if err := Put(t.Context(), flaky, "k", 7, nil); !errors.Is(err, want) {
			t.Errorf("Put() = %v, want %v", err, want)
		}
	}
}

func TestOnlySoManyBucketsAreRemembered(t *testing.T) {
	var s preconditionSet
	for range 10 * maxEnforced {
		s.add(precondition{bucket: newBucket()})
	}
	if got := len(s.all); got > maxEnforced {
		t.Errorf("got %d buckets, want at most %d", got, maxEnforced)
	}
}

// A store that takes an identical request for a retry confirms it, although it enforces
// preconditions.
func TestTheRepeatedWriteDoesNotLookLikeARetry(t *testing.T) {
	b, last := newBucket(), ""
	idempotent := &intercepted{b, func(body []byte, etag string) error {
		if string(body) == last {
			return nil
		}
		last = string(body)
		return b.Put(t.Context(), "k", body, etag)
	}}
	if err := Put(t.Context(), idempotent, "k", 7, nil); err != nil {
		t.Errorf("Put() = %v, want nil", err)
	}
}

func TestABucketThatIsNotComparableIsTestedEveryTime(t *testing.T) {
	b := newBucket()
	value := intercepted{b, func(body []byte, etag string) error { return b.Put(t.Context(), "k", body, etag) }}
	for _, want := range []error{nil, nil, distlock.ErrInvalid} {
		b.unconditional = want != nil
		if err := Put(t.Context(), value, "k", 7, nil); !errors.Is(err, want) {
			t.Errorf("Put() = %v, want %v", err, want)
		}
	}
}
