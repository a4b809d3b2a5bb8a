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

// maxStalls is how many attempts in a row may fail without a change of the object. One is too few:
// a store can report a conflict before the other write is visible.
const maxStalls = 16

// retries backs off between the attempts of one call, and ends them if nobody makes progress.
// Progress is a body that the call has not read before: every write has a new nonce. The ETag
// cannot show progress, because a wrong ETag is the usual fault.
type retries struct {
	seen             map[[sha256.Size]byte]bool
	attempts, stalls int
}

// wait follows a failed attempt that has read body and etag. It waits for a random backoff, which
// grows to at most a second, or returns an error if the call must end.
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

// stallCause explains why writes with etag fail. The package does not remove quotes by itself: a
// store that ignores the malformed condition would admit late writes.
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
