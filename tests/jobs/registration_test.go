package jobs_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/godistlock/distlock"
)

// A tick comes due while a process is starting its jobs. Those that the cluster lists with that
// tick must run it, and the others must not report it as missed.
func TestTickDuringStartupRunsEachRegisteredJob(t *testing.T) {
	withFleet(t, 3, func(f *fleet) {
		const count = 50
		var ran sync.Map
		m, tick := f.Member(0), at(0, 1)
		time.Sleep(time.Until(tick) - 40*time.Millisecond)
		for i := range count {
			name := fmt.Sprint("tenant-", i)
			time.AfterFunc(time.Duration(i)*time.Millisecond, func() {
				m.RunCron(f.t.Context(), name, distlock.Every(time.Minute), func(context.Context, time.Time) error {
					ran.Store(name, true)
					return nil
				})
			})
		}
		time.Sleep(time.Until(tick) - 2*time.Millisecond)
		listed, err := m.Jobs(f.t.Context())
		f.must(err)
		time.Sleep(time.Second)
		registered := 0
		for _, job := range listed {
			if !job.Next.Equal(tick) {
				continue
			}
			registered++
			if _, hasRun := ran.Load(job.Key); !hasRun {
				f.t.Errorf("%s was registered: got no run, want one", job.Key)
			}
		}
		if registered == 0 || registered == count {
			f.t.Errorf("got %d of %d jobs registered at the tick, want only some", registered, count)
		}
		f.wantNoFinding("job-missed")
	})
}
