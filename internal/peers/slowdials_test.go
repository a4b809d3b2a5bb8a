package peers

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/transport/mux"
)

func TestOnlyTheUsualTimeOfAnsweredDialsDelaysAProbe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ps := &Peers{}
		for _, dials := range []struct {
			name  string
			count int
			took  time.Duration
			err   error
			want  time.Duration
		}{
			{"dead addresses", 5, time.Second, context.DeadlineExceeded, 0},
			{"one slow member", 1, time.Second, nil, 0},
			{"more slow answers, which refuse", 2, time.Second, &mux.RefusedError{}, time.Second},
			{"fast answers", 3, time.Millisecond, nil, time.Millisecond},
			{"answers after a partition", 3, time.Minute, nil, base.CallTimeout},
		} {
			for range dials.count {
				ps.dialTimes.note(time.Now().Add(-dials.took), dials.err)
			}
			if got := ps.DialDelay(); got != dials.want {
				t.Errorf("after %s the delay is %s, want %s", dials.name, got, dials.want)
			}
		}
	})
}
