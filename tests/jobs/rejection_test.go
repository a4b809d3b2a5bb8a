package jobs_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
	"github.com/godistlock/distlock/internal/jobs"
)

var errPruned = fmt.Errorf("pruned: %w", distlock.ErrStaleFence)

func TestRejectedTokenFailsTheRun(t *testing.T) {
	forEachKind(t, func(t *testing.T, k kind) {
		for _, result := range []error{nil, context.Canceled, errPruned} {
			withFleet(t, 1, func(f *fleet) {
				runs := make(chan context.Context, 2)
				go k.run(f.t.Context(), f.Member(0), func(ctx context.Context) error {
					runs <- ctx
					<-ctx.Done()
					return result
				})
				first := <-runs
				jobs.CancelIfRejected(distlock.LockFrom(first), errPruned)
				if cause := context.Cause(first); !errors.Is(cause, errPruned) {
					f.t.Fatalf("context.Cause() = %v, want %v", cause, errPruned)
				}
				rejected := time.Now()
				second := <-runs
				if got := time.Since(rejected); got < time.Second {
					f.t.Errorf("restarted after %v, want a backoff of at least 1s", got)
				}
				if got, old := distlock.LockFrom(second).Fence(), distlock.LockFrom(first).Fence(); got <= old {
					f.t.Errorf("the next run has token %d, want more than %d", got, old)
				}
				if got := f.onlyJob(); !strings.HasPrefix(got.Last.Err, errPruned.Error()) || !got.LastOK.IsZero() {
					f.t.Errorf("the job returned %v: got %+v, want a failure with %q", result, got, errPruned)
				}
			})
		}
	})
}

func TestRejectedTickCanBeRetried(t *testing.T) {
	withFleet(t, 1, func(f *fleet) {
		f.job = func(ctx context.Context, run int) error {
			if run == 1 {
				jobs.CancelIfRejected(distlock.LockFrom(ctx), errPruned)
			}
			return distlock.RetryAfter(time.Second, ctx.Err())
		}
		f.runCron(0, distlock.Every(time.Minute))
		time.Sleep(90 * time.Second)
		f.wantTicks(at(0, 1), at(0, 1))
	})
}

func TestOnlyItsOwnRejectionCancelsARun(t *testing.T) {
	withFleet(t, 1, func(f *fleet) {
		runs := make(chan context.Context)
		go f.Member(0).RunSingleton(f.t.Context(), key, func(ctx context.Context) error {
			runs <- ctx
			return f.hang()
		})
		ctx := <-runs
		jobs.CancelIfRejected(distlock.LockFrom(ctx), nil)
		jobs.CancelIfRejected(distlock.LockFrom(ctx), io.EOF)
		for _, locker := range []distlock.Locker{f.Member(0), distlocktest.NewLocker(f.t)} {
			f.must(locker.Do(ctx, "nested", func(ctx context.Context, _ distlock.Fence) error {
				jobs.CancelIfRejected(distlock.LockFrom(ctx), errPruned)
				return context.Cause(ctx)
			}))
		}
		if cause := context.Cause(ctx); cause != nil {
			f.t.Errorf("context.Cause() = %v, want nil", cause)
		}
	})
}
