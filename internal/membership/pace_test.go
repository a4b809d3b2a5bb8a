package membership

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestThePaceShowsACPULimitAtAnyPhase(t *testing.T) {
	const period, stop = 100 * time.Millisecond, 60 * time.Millisecond
	for phase := time.Duration(0); phase < period; phase += time.Millisecond {
		var m paceMeter
		for i := range time.Duration(paceSamples) {
			if _, known := m.read(); known {
				t.Fatalf("the pace is known after %d samples", i)
			}
			m.add(max(stop-(phase+i*sampleInterval)%period, 0))
		}
		if pace, _ := m.read(); !pace.SeeksFasterVoter(10 * time.Second) {
			t.Errorf("phase %s: %+v is not slow", phase, pace)
		}
	}
}

func TestEachRestIsTwiceAsLong(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := paceMeter{delays: make([]time.Duration, paceSamples)}
		for _, rest := range []time.Duration{firstRest, 2 * firstRest, 4 * firstRest} {
			m.beginRest()
			time.Sleep(rest - time.Second)
			before, _ := m.read()
			time.Sleep(time.Second)
			if after, _ := m.read(); !before.Declines || after.Declines {
				t.Errorf("just before %s: %+v, and then %+v", rest, before, after)
			}
		}
	})
}
