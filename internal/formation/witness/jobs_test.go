package witness

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/godistlock/distlock/internal/jobs"
)

func TestABeatDoesNotWaitForASlowReadOfTheJobs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := jobReader{}
		reads := 0
		spawn := func(f func()) bool {
			reads++
			go f()
			return true
		}
		beat := func(when string, read time.Duration, index, want uint64) {
			t.Helper()
			began := time.Now()
			var got uint64 // 0 while no read has finished
			last := r.read(spawn, func() jobs.Summary {
				time.Sleep(read)
				return jobs.Summary{Index: index}
			})
			if last != nil {
				got = last.Index
			}
			if took := time.Since(began); got != want || took > maxJobsWait {
				t.Errorf("%s: got the index %d after %v, want %d", when, got, took, want)
			}
			time.Sleep(time.Second)
		}
		beat("a slow first read", 1500*time.Millisecond, 1, 0)
		beat("it still runs", 0, 2, 0)
		beat("it has ended", time.Second/2, 3, 1)
		beat("the next one has ended", time.Second/2, 4, 3)
		beat("a fast read", 0, 5, 5)
		if reads != 4 {
			t.Errorf("%d reads have begun, want 4", reads)
		}
	})
}
