package s3fence

import (
	"context"
	"errors"
	"testing"

	"github.com/godistlock/distlock"
)

// intercepted is a Bucket with another Put.
type intercepted struct {
	Bucket
	put func(body []byte, etag string) error
}

func (b intercepted) Put(_ context.Context, _ string, body []byte, etag string) error {
	return b.put(body, etag)
}

func appendText(t *testing.T, b Bucket, text string) {
	t.Helper()
	if err := Update(t.Context(), b, "k", 7, func(old []byte) ([]byte, error) { return append(old, text...), nil }); err != nil {
		t.Error(err)
	}
}

// The reply to a write is lost. Another update comes before the client's resend.
func TestAResendAfterAnotherUpdateIsAppliedOnce(t *testing.T) {
	b := newBucket()
	b.answer = func() error { b.answer = nil; return ErrChanged }
	appendText(t, intercepted{b, func(body []byte, etag string) error {
		defer appendText(t, b, "B")
		return b.Put(t.Context(), "k", body, etag)
	}}, "A")
	want(t, b, "k", "AB", 7)
}

// The client's resend gets a conflict, and the first copy arrives during the next attempt.
func TestALateFirstCopyIsAppliedOnce(t *testing.T) {
	b := newBucket()
	first := true
	appendText(t, intercepted{b, func(body []byte, etag string) error {
		if !first {
			return b.Put(t.Context(), "k", body, etag)
		}
		first = false
		b.before = func() { _ = b.Put(t.Context(), "k", body, etag) }
		return ErrChanged
	}}, "A")
	want(t, b, "k", "A", 7)
}

func TestVerifyChecksCreationAtEveryStart(t *testing.T) {
	b := newBucket()
	lax := intercepted{b, func(body []byte, etag string) error {
		b.unconditional = etag == ""
		return b.Put(t.Context(), "k", body, etag)
	}}
	for start := range 2 {
		if err := Verify(t.Context(), lax, "k"); !errors.Is(err, distlock.ErrInvalid) {
			t.Errorf("start %d: %v", start, err)
		}
	}
}
