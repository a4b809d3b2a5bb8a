package base

import (
	"context"
	"time"
)

// Wake sends a token on ch, unless the send would block. On a nil channel Wake does nothing.
//
// Give ch a capacity of 1. A busy receiver then finds the token later, and several calls merge into
// one token. The receiver must therefore check all of its work after each token.
func Wake(ch chan<- struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}

// Sleep waits for d, for wake, which may be nil, or for the end of ctx. It returns ctx.Err().
func Sleep(ctx context.Context, d time.Duration, wake <-chan struct{}) error {
	select {
	case <-time.After(d):
	case <-wake:
	case <-ctx.Done():
	}
	return ctx.Err()
}
