package s3fence

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"reflect"
	"sync"

	"github.com/godistlock/distlock"
)

// Some stores silently ignore preconditions, and so does a Bucket that forgets to send them. To
// find out, Update repeats a successful write with its precondition, which no longer holds. That
// needs no other key and no other permission, and it works whatever form the store's ETags have.

// precondition is one of the two kinds of precondition on a Bucket.
type precondition struct {
	bucket    Bucket
	isMissing bool // If-None-Match rather than If-Match
}

// enforced remembers the preconditions that have passed the test. It only saves requests, so we can
// forget them at any time.
var enforced preconditionSet

// checkPrecondition returns an error if b accepts another write of o under the outdated ETag. It
// does nothing if b has already refused such a write.
func checkPrecondition(ctx context.Context, b Bucket, key string, o object, outdated string) error {
	p := precondition{b, outdated == ""}
	if enforced.has(p) {
		return nil
	}
	o.nonces = withNonce(rand.Text(), o.nonces) // a store may take an identical request for a retry
	switch err := b.Put(ctx, key, o.encode(), outdated); {
	case err == nil:
		return fmt.Errorf("%w bucket: the write was stored, but the store or Bucket.Put ignores preconditions, "+
			"so it would accept stale writes too", distlock.ErrInvalid)
	case errors.Is(err, ErrChanged):
		enforced.add(p)
	}
	return nil // any other error proves nothing, so the next write tests again
}

// maxEnforced bounds the Buckets that we keep alive for a program that creates one for each call.
const maxEnforced = 256

// preconditionSet is a set that empties itself when it is full. It is safe for concurrent use.
type preconditionSet struct {
	mu  sync.Mutex // guards all
	all map[precondition]bool
}

func (s *preconditionSet) has(p precondition) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return p.isComparable() && s.all[p]
}

func (s *preconditionSet) add(p precondition) {
	if !p.isComparable() {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.all == nil || len(s.all) >= maxEnforced {
		s.all = map[precondition]bool{}
	}
	s.all[p] = true
}

// isComparable reports whether p can be a map key.
func (p precondition) isComparable() bool { return reflect.ValueOf(p.bucket).Comparable() }
