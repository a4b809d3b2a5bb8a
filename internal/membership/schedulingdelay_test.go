package membership

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestSchedulingDelayShowsACPULimitAtAnyPhase(t *testing.T) {
	const period, stop = 100 * time.Millisecond, 60 * time.Millisecond
	for phase := time.Duration(0); phase < period; phase += time.Millisecond {
		var m delayMeter
		for i := range time.Duration(delaySamples) {
			if _, known := m.read(); known {
				t.Fatalf("the delay is known after %d samples", i)
			}
			m.add(max(stop-(phase+i*sampleInterval)%period, 0))
		}
		if delay, _ := m.read(); !delay.SeeksFasterVoter(10 * time.Second) {
			t.Errorf("phase %s: %+v is not slow", phase, delay)
		}
	}
}

func TestEachRestIsTwiceAsLong(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := delayMeter{samples: make([]time.Duration, delaySamples)}
		for _, rest := range []time.Duration{firstHandoverBackoff, 2 * firstHandoverBackoff, 4 * firstHandoverBackoff} {
			m.beginBackoff()
			time.Sleep(rest - time.Second)
			before, _ := m.read()
			time.Sleep(time.Second)
			if after, _ := m.read(); !before.Declines || after.Declines {
				t.Errorf("just before %s: %+v, and then %+v", rest, before, after)
			}
		}
	})
}
