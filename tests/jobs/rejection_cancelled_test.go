package jobs_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/jobs"
)

func TestRejectedRunFailsEvenIfItsCallerThenCancelsIt(t *testing.T) {
	forEachKind(t, func(t *testing.T, k kind) {
		withFleet(t, 1, func(f *fleet) {
			ctx, cancel := context.WithCancel(f.t.Context())
			defer cancel()
			f.must(k.run(ctx, f.Member(0), func(ctx context.Context) error {
				jobs.CancelIfRejected(distlock.LockFrom(ctx), errPruned)
				cancel()
				time.Sleep(time.Second)
				return ctx.Err()
			}))
			if got := f.onlyJob(); !strings.HasPrefix(got.Last.Err, errPruned.Error()) || !got.LastOK.IsZero() {
				f.t.Errorf("got the error %q and LastOK = %v, want %q and no success", got.Last.Err, got.LastOK, errPruned)
			}
		})
	})
}
