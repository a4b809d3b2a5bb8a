package peers

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/transport/mux"
)

func TestOnlyAnsweredDialsDelayAProbe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ps := &Peers{}
		for _, dial := range []struct {
			name        string
			after, took time.Duration
			err         error
			want        time.Duration
		}{
			{"a dead address", 0, time.Second, context.DeadlineExceeded, 0},
			{"a slow refusal", 0, time.Second, &mux.RefusedError{}, time.Second},
			{"a fast answer soon after it", 0, time.Millisecond, nil, time.Second},
			{"a fast answer much later", slowDialCounts + 1, time.Millisecond, nil, time.Millisecond},
			{"an answer after a partition", 0, time.Minute, nil, base.CallTimeout},
		} {
			time.Sleep(dial.after)
			ps.slowestDial.note(time.Now().Add(-dial.took), dial.err)
			if got := ps.DialDelay(); got != dial.want {
				t.Errorf("after %s the delay is %s, want %s", dial.name, got, dial.want)
			}
		}
	})
}
