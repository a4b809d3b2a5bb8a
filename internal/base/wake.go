package base

import (
	"context"
	"time"
)

// Wake sends a signal on ch unless the send would block. It does nothing on a nil channel.
//
// Give ch a capacity of 1. A busy receiver then picks up the signal later, and multiple calls
// coalesce into one. The receiver must therefore check for all pending work after each signal.
func Wake(ch chan<- struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}

// Sleep waits until d elapses, wake fires or ctx is done, and returns ctx.Err(). wake may be nil.
func Sleep(ctx context.Context, d time.Duration, wake <-chan struct{}) error {
	select {
	case <-time.After(d):
	case <-wake:
	case <-ctx.Done():
	}
	return ctx.Err()
}
