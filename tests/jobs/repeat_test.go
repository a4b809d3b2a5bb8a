package jobs_test

import (
	"context"
	"io"
	"testing"
	"time"

	"github.com/godistlock/distlock"
)

// awaitCancel is a job whose first n runs last until they are cancelled, and for slow more.
func awaitCancel(n int, slow time.Duration) func(context.Context, int) error {
	return func(ctx context.Context, run int) error {
		if run > n {
			return nil
		}
		<-ctx.Done()
		time.Sleep(slow)
		return ctx.Err()
	}
}

// failWitness makes every process lose its session, and waits until all works again.
func (f *fleet) failWitness() {
	f.witness.Fail()
	time.Sleep(outage)
	f.witness.Heal()
	time.Sleep(outage)
}

func TestRunCancelledByALostSessionRunsAgain(t *testing.T) {
	for name, slow := range map[string]time.Duration{"it returns promptly": 0, "it returns late": outage} {
		t.Run(name, func(t *testing.T) {
			withWitness(t, 3, func(f *fleet) {
				f.job = awaitCancel(1, slow)
				f.runCronInAll(atThree)
				f.Skip(3 * time.Hour)
				f.failWitness()
				f.wantTicks(at(3, 0), at(3, 0))
				f.wantNoFinding("job-failing")
			})
		})
	}
}

// The job may be what makes its process lose the session.
func TestRunCancelledByALostSessionRunsAgainOnlyOnce(t *testing.T) {
	withWitness(t, 1, func(f *fleet) {
		f.job = awaitCancel(3, 0)
		f.runCronInAll(atThree)
		f.Skip(3 * time.Hour)
		f.failWitness()
		f.failWitness()
		f.wantTicks(at(3, 0), at(3, 0))
		f.wantFinding("job-failing", key)

		f.Skip(day) // the next tick has a repeat of its own
		f.failWitness()
		f.wantTicks(at(3, 0), at(3, 0), at(27, 0), at(27, 0))
	})
}

func TestRunThatSucceedsAfterALostSessionIsNotRepeated(t *testing.T) {
	withWitness(t, 1, func(f *fleet) {
		f.job = func(ctx context.Context, _ int) error { <-ctx.Done(); return nil }
		f.runCronInAll(atThree)
		f.Skip(3 * time.Hour)
		f.failWitness()
		f.wantRuns(1)
	})
}

// failThenWait is a job that asks for a retry, and whose second run lasts until it is cancelled.
func failThenWait(retryAfter time.Duration) func(context.Context, int) error {
	return func(ctx context.Context, run int) error {
		if run == 1 {
			return distlock.RetryAfter(retryAfter, io.EOF)
		}
		return awaitCancel(2, 0)(ctx, run)
	}
}

func TestRetryCancelledByALostSessionRunsAgain(t *testing.T) {
	withWitness(t, 1, func(f *fleet) {
		f.job = failThenWait(time.Second)
		f.runCronInAll(atThree)
		f.Skip(3 * time.Hour)
		time.Sleep(2 * time.Second)
		f.failWitness()
		f.wantTicks(at(3, 0), at(3, 0), at(3, 0))
	})
}

func TestRepeatOfATriggeredRunDisplacesNoRetry(t *testing.T) {
	withWitness(t, 1, func(f *fleet) {
		f.job = failThenWait(time.Hour)
		f.runCronInAll(atThree)
		f.Skip(3 * time.Hour)
		f.must(f.Member(0).TriggerJob(f.t.Context(), key))
		time.Sleep(moment)
		f.failWitness()
		f.Skip(time.Hour)
		if runs := f.wantRuns(3); !runs[2].tick.Equal(at(3, 0)) {
			f.t.Errorf("the runs are %v, want the retry of 03:00 last", runs)
		}
	})
}
