package jobs_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
)

var jobCommands = map[string]func(*distlock.Cluster, context.Context, string) error{
	"PauseJob": (*distlock.Cluster).PauseJob, "ResumeJob": (*distlock.Cluster).ResumeJob, "TriggerJob": (*distlock.Cluster).TriggerJob,
}

func (f *fleet) isPaused(i int) bool {
	f.t.Helper()
	all, err := f.Member(i).Jobs(f.t.Context())
	f.must(err)
	return len(all) == 1 && all[0].Paused
}

// inBackground calls command in process i, and returns a channel for its result.
func (f *fleet) inBackground(i int, command string) <-chan error {
	result, m := make(chan error, 1), f.Member(i)
	go func() { result <- jobCommands[command](m, f.t.Context(), key) }()
	return result
}

func TestAConfirmedCommandOutlastsAnImmediateCrash(t *testing.T) {
	withWitness(t, 1, func(f *fleet) {
		f.runCron(0, atThree)
		for _, command := range []string{"PauseJob", "ResumeJob", "TriggerJob"} {
			f.job = func(ctx context.Context, _ int) error { return untilCancelled(ctx) }
			time.Sleep(beat)
			f.must(<-f.inBackground(0, command))
			f.Kill(0)
			f.Start(0)
			f.runCron(0, atThree)
			if got, want := f.isPaused(0), command == "PauseJob"; got != want {
				t.Errorf("after %s and a takeover, Paused = %v, want %v", command, got, want)
			}
		}
		f.wantWarning("job failed", key)
	})
}

func TestACommandTakesEffectAndThenWaitsForTheWitness(t *testing.T) {
	for name, fail := range map[string]func(*distlocktest.Witness){"fails": (*distlocktest.Witness).Fail, "hangs": (*distlocktest.Witness).Hang} {
		t.Run(name, func(t *testing.T) {
			withWitness(t, 3, func(f *fleet) {
				f.runCronInAll(atThree)
				time.Sleep(beat)
				fail(f.witness)
				for i, command := range []string{"TriggerJob", "ResumeJob", "PauseJob"} {
					ctx, cancel := context.WithTimeout(f.t.Context(), time.Second)
					if err := jobCommands[command](f.Member(i), ctx, key); !errors.Is(err, context.DeadlineExceeded) {
						t.Errorf("%s() = %v, want DeadlineExceeded", command, err)
					}
					cancel()
				}
				f.wantRuns(1)
				if !f.isPaused(0) {
					t.Error("the pause has not taken effect")
				}

				result := f.inBackground(1, "ResumeJob")
				time.Sleep(time.Second)
				if isPaused := f.isPaused(0); isPaused || len(result) > 0 {
					t.Errorf("during the outage, Paused = %v and ResumeJob has returned %d times, want false and 0", isPaused, len(result))
				}
				f.witness.Heal()
				f.must(<-result)
			})
		})
	}
}

// The next cluster's heartbeats say nothing about the command.
func TestATakeoverDoesNotConfirmACommand(t *testing.T) {
	withWitness(t, 3, func(f *fleet) {
		f.runCronInAll(atThree)
		time.Sleep(beat)
		f.witness.Fail()
		result := f.inBackground(0, "PauseJob")
		time.Sleep(time.Second)
		f.Kill(1)
		f.Kill(2)
		time.Sleep(time.Second)
		f.witness.Heal()
		if err := <-result; !errors.Is(err, distlock.ErrSessionLost) && (err != nil || !f.isPaused(0)) {
			t.Errorf("PauseJob() = %v, want ErrSessionLost or a paused job", err)
		}
	})
}

func TestACommandNeedsNoWitnessWithADataDir(t *testing.T) {
	var witness *distlocktest.Witness
	withFleet(t, 1, func(f *fleet) {
		f.runCron(0, atThree)
		witness.Fail()
		ctx, cancel := context.WithTimeout(f.t.Context(), moment)
		defer cancel()
		f.must(f.Member(0).PauseJob(ctx, key))
	}, func(_ int, c *distlock.Config) {
		witness = distlocktest.NewWitness()
		c.Witness, c.DataDir = witness, t.TempDir()
	})
}
