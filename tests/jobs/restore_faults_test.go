package jobs_test

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
)

// hookedWitness shows each record to before, ahead of its swap.
type hookedWitness struct {
	*distlocktest.Witness
	before func(record string)
}

func (w hookedWitness) Swap(ctx context.Context, group, version string, record []byte) (string, bool, error) {
	w.before(string(record))
	return w.Witness.Swap(ctx, group, version, record)
}

// survivorTakesOver is like "two crash", except that process 0 always wins the race to take over.
const survivorTakesOver = "the survivor takes over"

// withRestoreHook calls test with a function that restarts the cluster, and that calls fault in the
// beat between the restore and the first grant. It returns the leader of that moment.
func withRestoreHook(t *testing.T, how string, test func(f *fleet, restart func(fault func(leader int)) int)) {
	var (
		witness *distlocktest.Witness
		hook    atomic.Pointer[func(int, string)]
	)
	withFleet(t, 3, func(f *fleet) {
		f.witness = witness
		var starts sync.WaitGroup
		defer starts.Wait()
		test(f, func(fault func(int)) int {
			time.Sleep(beat)
			down := []int{0, 1, 2}
			if how == "two crash" || how == survivorTakesOver {
				down = down[1:]
			}
			for _, i := range down {
				if how == "clean" {
					f.leave(i)
				} else {
					f.Kill(i)
				}
			}
			hit := make(chan int, 1)
			h := func(i int, record string) {
				if how == survivorTakesOver && i != 0 {
					awaitTakeover(f)
				}
				time.Sleep(time.Millisecond)
				restored := strings.Contains(f.log.String(), "from the last witness heartbeat")
				if how == "clean" {
					restored = strings.Contains(record, "recentJobs")
				}
				if restored && hook.Swap(nil) != nil {
					fault(i)
					hit <- i
				}
			}
			hook.Store(&h)
			for _, i := range down {
				starts.Go(func() { f.Start(i) })
			}
			select {
			case i := <-hit:
				return i
			case <-time.After(5 * time.Minute):
				f.t.Fatal("no leader has restored the jobs")
				return 0
			}
		})
	}, func(i int, c *distlock.Config) {
		if i == 0 {
			witness = distlocktest.NewWitness()
		}
		c.JoinTimeout = 10 * time.Minute
		c.Witness = hookedWitness{witness, func(record string) {
			if h := hook.Load(); h != nil {
				(*h)(i, record)
			}
		}}
	})
}

// awaitTakeover blocks until the witness has recorded a takeover, or for a minute at most.
func awaitTakeover(f *fleet) {
	for began := time.Now(); time.Since(began) < time.Minute; time.Sleep(10 * time.Millisecond) {
		record, _, _ := f.witness.Load(f.t.Context(), "distlock")
		if strings.Contains(string(record), `"takeovers":1`) {
			return
		}
	}
	f.t.Error("got no takeover within a minute, want one by process 0")
}

func TestADeposedLeaderRepeatsNoRetry(t *testing.T) {
	for _, how := range []string{"two crash", "all crash", "clean"} {
		t.Run(how, func(t *testing.T) {
			withRestoreHook(t, how, func(f *fleet, restart func(func(int)) int) {
				f.job = failAndRetry(1, time.Hour)
				stop := f.runCron(0, atThree)
				f.Skip(3 * time.Hour)
				stop()
				old := restart(func(i int) { f.Cut(i) })
				time.Sleep(outage)
				other := (old + 1) % 3
				stop = f.runCron(other, atThree)
				f.Skip(2 * time.Hour)
				f.Heal()
				time.Sleep(outage)
				stop() // as in the next deployment
				f.runCron(other, atThree)
				time.Sleep(beat)
				if runs := f.recorded(); len(runs) != 2 {
					f.t.Errorf("the runs are %v, want the tick and one retry\n%s", runs, f.warnings.String())
				}
			})
		})
	}
}

func TestALeaveBeforeTheFirstGrantKeepsThePause(t *testing.T) {
	withRestoreHook(t, survivorTakesOver, func(f *fleet, restart func(func(int)) int) {
		stop := f.runCron(0, atThree)
		stop()
		f.must(f.Member(0).PauseJob(f.t.Context(), key))
		old := restart(func(i int) {
			if i == 0 {
				ended, cancel := context.WithCancel(f.t.Context())
				cancel()
				go f.Member(0).LeaveWhenDone(ended, 25*time.Second)
				time.Sleep(50 * time.Millisecond)
			}
		})
		if old != 0 {
			f.t.Fatalf("got leader %d, want the survivor, 0", old)
		}
		time.Sleep(outage)
		if all, err := f.Member(2).Jobs(f.t.Context()); len(all) != 1 || !all[0].Paused {
			f.t.Errorf("Jobs returned %+v, %v; want the pause\n%s", all, err, f.warnings.String())
		}
	})
}

func TestAResumeWithoutAProcessOutlastsARestart(t *testing.T) {
	for name, restart := range map[string]func(*fleet, time.Duration){
		"control": func(f *fleet, d time.Duration) { f.Skip(d) }, "clean": (*fleet).restartCleanly, "crash": (*fleet).crash,
	} {
		t.Run(name, func(t *testing.T) {
			withWitness(t, 1, func(f *fleet) {
				stop := f.runCron(0, atThree)
				f.must(f.Member(0).PauseJob(f.t.Context(), key))
				stop()
				f.Skip(day)
				f.must(f.Member(0).ResumeJob(f.t.Context(), key))
				restart(f, 4*time.Hour)
				f.runCron(0, atThree)
				// After a crash nobody knows whether the tick has run, so the job can only report a miss.
				hasRun, isMissed := len(f.recorded()) > 0, f.finding("job-missed") != ""
				if wantsRun := name != "crash"; hasRun != wantsRun || isMissed == wantsRun {
					f.t.Errorf("the runs are %v, and the finding is %q", f.recorded(), f.finding("job-missed"))
				}
			})
		})
	}
}
