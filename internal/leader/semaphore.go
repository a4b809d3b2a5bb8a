package leader

import (
	"context"
	"fmt"
)

// Semaphore bounds the number of concurrent listings. It admits callers in order of arrival.
type Semaphore chan struct{}

// Acquire waits for a slot, which the caller must Release. It fails if ctx is done or the ended
// channel is closed first.
func (s Semaphore) Acquire(ctx context.Context, ended <-chan struct{}) error {
	select {
	case s <- struct{}{}:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("%w while waiting for %d other listings to finish", ctx.Err(), cap(s))
	case <-ended:
		return ErrNotLeader
	}
}

// Release frees the slot that Acquire took.
func (s Semaphore) Release() { <-s }
