//go:build long || slowbuild

package jobcuts_test

import (
	"context"
	"testing"
	"time"

	"github.com/godistlock/distlock/tests/simulation/world"
)

// A job that overloads its process costs it the session in every run. It must not go on to do that
// to the whole fleet, again and again.
func TestRunThatAlwaysLosesItsSessionIsRepeatedOnce(t *testing.T) {
	world.Run(t, 1, func(w *world.World) {
		r := newRun(w, lostSession, 0)
		j := r.newJob("report", time.Second)
		for _, m := range r.Members {
			go m.Cluster().RunCron(r.T.Context(), j.key, j, func(ctx context.Context, tick time.Time) error {
				j.record(tick)
				r.Net.Isolate(m.IP)
				time.AfterFunc(settle, r.Net.HealAll)
				<-ctx.Done()
				return ctx.Err()
			})
		}
		time.Sleep(5 * settle)
		switch got := j.runs(); {
		case got < 2:
			r.Errorf("a retry is lost: got %d runs, want the tick and one repeat", got)
		case got > 2:
			r.Errorf("a tick ran twice after its lost session: got %d runs, want the tick and one repeat", got)
		}
	})
}
