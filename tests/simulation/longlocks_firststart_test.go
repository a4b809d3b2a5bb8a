package simulation_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// One voter lacks the witness, so the cluster doesn't add it when its grace period ends.
func TestVirtualANewClusterThatCannotAddItsWitnessRefusesALongExtension(t *testing.T) {
	world.Run(t, 1, func(w *world.World) {
		o := persistent{World: w, store: distlocktest.NewWitness()}
		w.Add(3, world.DefaultSessionTTL, world.Restarts)
		w.Members[0].Config.Witness, w.Members[1].Config.Witness = o.store, o.store
		for _, m := range w.Members {
			m.Start()
		}
		for i, m := range w.Members {
			l := o.lock(m, fmt.Sprint("order/", i), distlock.Detached(5*time.Second))
			err := l.Extend(w.Until(time.Second), time.Hour)
			if err == nil {
				w.Fatalf("an acknowledged grant is lost with its cluster, because nothing stores it")
			}
			w.WantFailure("Extend", err, "a Witness or a DataDir", distlock.ErrInvalid)
		}
	})
}
