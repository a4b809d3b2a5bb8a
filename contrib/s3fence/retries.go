package s3fence

import (
	"context"
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/godistlock/distlock"
)

// maxStalls is how many consecutive attempts may fail while the object stays unchanged. One would
// be too few, because a store can report a conflict before the competing write is visible.
const maxStalls = 16

// retries backs off between one call's attempts, and stops retrying if no writer is making
// progress. Every write has a new nonce, so we detect progress as a body that this call hasn't read
// before. We can't rely on the ETag, because a wrong ETag is the most common cause of a stall.
type retries struct {
	seen             map[[sha256.Size]byte]bool
	attempts, stalls int
}

// wait is called after a failed attempt that read body and etag. It sleeps for a random backoff
// that grows to at most one second, or returns an error if the caller should stop retrying.
func (r *retries) wait(ctx context.Context, body []byte, etag string) error {
	if r.seen == nil {
		r.seen = map[[sha256.Size]byte]bool{}
	}
	if sum := sha256.Sum256(body); !r.seen[sum] {
		r.seen[sum] = true
		r.stalls = 0
	}
	r.stalls++
	if r.stalls == maxStalls {
		return fmt.Errorf("%w bucket: %d attempts failed even though the object did not change: %s", distlock.ErrInvalid, maxStalls, stallCause(etag))
	}
	backoff := time.NewTimer(rand.N(min(time.Second, 5*time.Millisecond<<min(r.attempts, 8))))
	defer backoff.Stop()
	r.attempts++
	select {
	case <-backoff.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// stallCause suggests why writes conditioned on etag keep failing. We don't strip the ETag's quotes
// automatically, because a store that ignores the malformed precondition would accept stale writes.
func stallCause(etag string) string {
	if etag == "" {
		return "Get returns no ETag; the store must allow If-None-Match: *, and Get must return the ETag of an existing object"
	}
	cause := fmt.Sprintf("the store refuses its own ETag %#q, or Get reads through a cache or proxy", etag)
	if strings.HasPrefix(etag, `"`) {
		cause += "; some stores need a Put that sends the ETag without its quotes"
	}
	return cause
}
