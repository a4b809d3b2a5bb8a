package sqlfence

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"time"

	"github.com/godistlock/distlock/internal/base"
)

// Commit and Rollback take no context, and the MySQL driver and lib/pq wait in them for as long as
// the connection stays open. The caller would keep its lock all that time, so they run on a
// goroutine that the caller can abandon.
//
// An abandoned commit is safe, even if it succeeds after the lock was released. The transaction
// has locked its keys' rows, so the next holder isn't admitted until it has finished.

// finishTimeout is how long finish keeps waiting once ctx is done. It lets a responsive database
// report the outcome.
const finishTimeout = time.Second

// finish commits tx if failure is nil, and otherwise rolls it back. It then calls release. It
// blocks until both are done, or for finishTimeout after ctx is done, in which case they continue
// in the background.
func finish(ctx context.Context, tx *sql.Tx, failure error, release func(committed bool)) error {
	outcome := make(chan error, 1)
	released := make(chan struct{})
	spawner := base.NewSpawner()
	spawner.Go(func() { // exits when the database responds or the connection breaks
		defer close(released)
		defer spawner.Catch(nil)
		err := commitOrRollBack(ctx, tx, failure)
		outcome <- err
		release(err == nil)
	})
	select {
	case <-released:
	case <-ctx.Done():
		select {
		case <-released:
		case <-time.After(finishTimeout):
		}
	}
	select {
	case err := <-outcome: // the outcome stands, even if release hangs
		return err
	default:
	}
	cause := cmp.Or(spawner.Err(), ctx.Err()) // the driver has panicked, or hangs
	return errors.Join(failure, unknownOutcome(cause))
}

func unknownOutcome(cause error) error {
	return fmt.Errorf("SQLGuard: the transaction has not finished, so its outcome is unknown: %w", cause)
}

// Commit is finish for a driver whose commit takes a context. It calls commit unless ctx is already
// done, and cancels it finishTimeout after ctx is done. A cancelled commit has an unknown outcome
// even if it succeeds, because a cancel request makes PostgreSQL stop waiting for its standby.
//
// Frozen: published versions of pgxfence use it.
func Commit(ctx context.Context, commit func(context.Context) error) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	own, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	stop := base.NewSpawner().AfterDone(ctx, func() { // returns with Commit at the latest
		select {
		case <-time.After(finishTimeout):
			cancel()
		case <-own.Done():
		}
	})
	defer stop()
	err := commit(own)
	if own.Err() != nil {
		return unknownOutcome(ctx.Err())
	}
	return err
}

// commitOrRollBack commits tx if failure is nil. Otherwise it rolls back and returns failure.
func commitOrRollBack(ctx context.Context, tx *sql.Tx, failure error) error {
	defer func() { _ = tx.Rollback() }() // no-op after a commit
	if failure != nil {
		return failure
	}
	err := tx.Commit()
	if errors.Is(err, sql.ErrTxDone) {
		return cmp.Or(ctx.Err(), fmt.Errorf("SQLGuard: the function must not commit or roll back: %w", err))
	}
	return err
}
