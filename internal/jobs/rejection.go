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

// CancelIfRejected cancels the job running under l, if any, when a guard has rejected l's fencing
// token. The caller passes in the result of checking l's own token. Anything other than
// ErrStaleFence, including nil, is ignored.
//
// Call it after the rollback: the transaction may use the job's context, and drivers close a
// connection whose rollback is cancelled.
//
// Frozen: published versions of pgxfence use it.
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

// with returns an error that wraps both the fencing token's rejection and the error that the
// cancelled job returned. Wrapping the job's error preserves any RetryAfter request in it.
func (e *rejectedError) with(err error) error {
	switch {
	case err == nil:
		return e.error
	case errors.Is(err, e.error):
		return err
	}
	return fmt.Errorf("%w (the job returned: %w)", e.error, err)
}
