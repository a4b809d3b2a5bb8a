package backend

import (
	"context"
	"sync/atomic"
	"time"
)

// A cache holds a single value for a fixed duration. Only one caller at a time recomputes it.
type cache[T any] struct {
	keep      time.Duration
	isInvalid atomic.Bool

	// slot is a lock that guards the fields below. It is a channel because blocking on a mutex would
	// keep virtual time from advancing in tests.
	slot  chan struct{}
	value T
	until time.Time
}

func newCache[T any](keep time.Duration) *cache[T] {
	return &cache[T]{keep: keep, slot: make(chan struct{}, 1)}
}

// get returns the cached value if it is still fresh, and otherwise calls compute. Errors aren't
// cached.
func (c *cache[T]) get(ctx context.Context, compute func() (T, error)) (none T, _ error) {
	select {
	case c.slot <- struct{}{}:
		defer func() { <-c.slot }()
	case <-ctx.Done():
		return none, ctx.Err()
	}
	if c.isInvalid.Swap(false) {
		c.until = time.Time{}
	}
	if !time.Now().Before(c.until) {
		value, err := compute()
		if err != nil {
			return none, err
		}
		c.value = value
		c.until = time.Now().Add(c.keep)
	}
	return c.value, nil
}

// invalidate makes the next call of get recompute the value. It does not block.
func (c *cache[T]) invalidate() { c.isInvalid.Store(true) }
