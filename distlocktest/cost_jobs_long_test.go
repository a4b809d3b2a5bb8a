//go:build long

package distlocktest_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

// "make bench PART=costs" runs these measurements. They are tests, because a benchmark cannot
// have virtual time. In real time one machine could not do the work of 300 processes.

// The ten minutes include the updates of the jobs' timers, and a renewal of each subscription.
func TestVirtualCostOfIdleJobs(t *testing.T) {
	const minutes = 10
	for _, size := range []struct {
		jobs        int
		startWithin time.Duration
	}{{1000, time.Nanosecond}, {1000, time.Minute}, {10_000, time.Nanosecond}} {
		t.Run(fmt.Sprintf("jobs=%d/start=%s", size.jobs, size.startWithin), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newJobFleet(t, 5)
				without := f.idleMinute()
				f.startDailyWithin(size.jobs, size.startWithin)
				var mean, worst float64
				for range minutes {
					minute := f.idleMinute()
					mean += minute / minutes
					worst = max(worst, minute)
				}
				t.Logf("MiB a minute: %.0f without jobs; with them %.0f, and at worst %.0f", without, mean, worst)
				if perThousand := (mean - without) / float64(size.jobs) * 1000; perThousand > without {
					t.Error("a thousand idle jobs cost more than their cluster")
				}
			})
		})
	}
}

func TestVirtualCostOfShardedJobs(t *testing.T) {
	const jobs, shards = 100, 4
	for _, processes := range []int{30, 300} {
		t.Run(fmt.Sprint("processes=", processes), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newJobFleet(t, processes)
				start := f.mebibytes(func() { f.startShards(jobs, shards) })
				f.wantShards(jobs * shards)
				handover := f.mebibytes(f.loseLeader)
				f.wantShards(jobs * shards)
				t.Logf("MiB for each process: %.0f for the start, %.0f when the leader leaves",
					start/float64(processes), handover/float64(processes))
			})
		})
	}
}
