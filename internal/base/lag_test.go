package base

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestLagExtendsTimeoutsOnlyWhileItLasts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var round time.Duration
		l := &Lag{Yield: func() { time.Sleep(round) }}
		for i, step := range []struct{ late, round, want time.Duration }{
			{0, 0, 0},
			{0, 500 * time.Millisecond, 2 * time.Second}, // busy goroutines
			{0, 0, 2 * time.Second},                      // one good sample may be luck
			{0, 0, 0},
			{900 * time.Millisecond, 0, 3600 * time.Millisecond}, // a CPU limit
			{time.Hour, 0, MaxExtension},                         // a suspended machine
			{0, 0, MaxExtension},
			{0, 0, 0},
		} {
			time.Sleep(lagPeriod)
			round = step.round
			if l.Measure(time.Now().Add(-step.late)); l.Extension(4) != step.want {
				t.Errorf("step %d: four hops take %s longer, want %s", i, l.Extension(4), step.want)
			}
		}
	})
}

func TestAProcessIsBusyOnlyWhileGoroutinesWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var lap atomic.Int64
		l := &Lag{Yield: func() { time.Sleep(time.Duration(lap.Load())) }}
		go l.Watch(t.Context())
		if l.Measure(time.Now().Add(-time.Second)); l.IsBusy() {
			t.Error("a process is busy after a pause")
		}
		lap.Store(int64(2 * busyLatency))
		time.Sleep(lagPeriod + 3*busyLatency)
		if !l.IsBusy() || l.RunQueueLatency() != 2*busyLatency {
			t.Errorf("under load: busy %v, with a lap of %s", l.IsBusy(), l.RunQueueLatency())
		}
		lap.Store(0)
		time.Sleep(PollInterval)
		if l.IsBusy() {
			t.Error("a process is busy after the end of its load")
		}
	})
}
