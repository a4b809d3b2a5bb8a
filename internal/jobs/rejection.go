package jobs

import (
	"context"
	"errors"
	"fmt"

	"github.com/godistlock/distlock/internal/base"
)

// A job can hold its lock for weeks, and a guard can start rejecting its fencing token during that
// time, for example after Prune. A worker that logs the error and carries on would never write
// again. To avoid that, a rejection cancels the run and marks it as failed, and the next run gets a
// new token.

// RunnerOf returns the Runner of the cluster that granted l, or nil if it has none. Package
// distlock sets it once during initialization. It lets adapters in other modules reach the Runner
// without a public method on distlock.Lock.
var RunnerOf func(l Lock) *Runner

// CancelIfRejected cancels the job running under l, if there is one and err is ErrStaleFence. err
// is the result of checking l's own token against a guard, and may be nil.
//
// Call it after the rollback: the transaction may use the job's context, and drivers close a
// connection whose rollback is cancelled.
func CancelIfRejected(l Lock, err error) {
	// If the lock was lost, that is already the reason for cancelling the job.
	if !errors.Is(err, base.ErrStaleFence) || l.Err() != nil {
		return
	}
	if r := RunnerOf(l); r != nil {
		if cancel, isRunning := r.running.Load(l); isRunning {
			cancel.(context.CancelCauseFunc)(&rejectedError{err})
		}
	}
}

// rejectedError is the cancellation cause used by CancelIfRejected.
type rejectedError struct{ error }

func (e *rejectedError) Unwrap() error { return e.error }

// with combines the token rejection with err, the error that the cancelled job returned. The result
// wraps both, so that a RetryAfter in err still applies.
func (e *rejectedError) with(err error) error {
	switch {
	case err == nil:
		return e.error
	case errors.Is(err, e.error):
		return err
	}
	return fmt.Errorf("%w (the job returned: %w)", e.error, err)
}
