// Package spin simulates an application with many CPU-bound goroutines.
package spin

import (
	"runtime"
	"sync"
	"sync/atomic"
	"time"
)

// timeSlice is how long a goroutine computes before it yields. Go's own preemption takes between 10
// and 20 ms, so the scheduling delay would differ between machines.
const timeSlice = 10 * time.Millisecond

// Until computes in so many goroutines for each processor, and returns at end. The result is the
// scheduling delay: the mean time for which these goroutines have waited to run again.
func Until(end time.Time, goroutines int) time.Duration {
	var laps, waited atomic.Int64
	var wg sync.WaitGroup
	for range goroutines * runtime.GOMAXPROCS(0) {
		wg.Go(func() {
			for resumed, now := time.Now(), time.Now(); now.Before(end); now = time.Now() {
				if now.Sub(resumed) >= timeSlice {
					runtime.Gosched()
					resumed = time.Now()
					laps.Add(1)
					waited.Add(int64(resumed.Sub(now)))
				}
			}
		})
	}
	wg.Wait()
	return time.Duration(waited.Load() / max(1, laps.Load()))
}
