package sqlfence

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/godistlock/distlock/internal/base"
)

// The backoff between attempts doubles from firstBackoff to maxBackoff. It starts at roughly the
// length of a short transaction, because the conflict clears when the other transaction finishes.
const (
	firstBackoff = 5 * time.Millisecond
	maxBackoff   = time.Second
)

// RetryTx is Retry for a lock holder's transaction. If a long-running attempt fails, the error
// mentions the idle timeout, because drivers only report a broken connection.
//
// Frozen: published versions of pgxfence use it.
func (t Table) RetryTx(ctx context.Context, attempt func() error) error {
	return t.Retry(ctx, func() error {
		began := time.Now()
		err := attempt()
		took := time.Since(began)
		mayHaveTimedOut := took >= idleLimit && t.dialect != SQLite // SQLite has no idle timeout
		if err == nil || !mayHaveTimedOut || errors.Is(err, base.ErrStaleFence) {
			return err
		}
		return fmt.Errorf("%w (after %s; the guard aborts a transaction that is idle for %s, as happens when a process is paused)",
			err, took.Round(time.Second), idleLimit)
	})
}

// Retry calls attempt, and retries after a serialization failure, a deadlock or a busy database
// until ctx is done. It also retries ErrNotStored a few times, because Galera can roll back without
// reporting an error.
func (t Table) Retry(ctx context.Context, attempt func() error) error {
	for backoff := firstBackoff; ; backoff = min(2*backoff, maxBackoff) {
		err := attempt()
		rolledBack := t.dialect == MySQL && errors.Is(err, ErrNotStored) && backoff < maxBackoff
		if !rolledBack && !t.isRetryable(err) {
			return err
		}
		select {
		case <-time.After(backoff/2 + base.Jitter(backoff)):
		case <-ctx.Done():
			return fmt.Errorf("%w; the last attempt ended with: %w", ctx.Err(), err)
		}
	}
}
