package simulation_test

import (
	"context"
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

// The holder has learned that the witness will store its locks before the newcomer prevents that.
func TestVirtualANewcomerInTheGracePeriodCausesNoUnstoredExtension(t *testing.T) {
	world.Run(t, 1, func(w *world.World) {
		o := persistent{World: w, store: distlocktest.NewWitness()}
		w.Add(3, world.DefaultSessionTTL, world.Restarts, func(m *world.Member) { m.Config.Witness = o.store })
		for _, m := range w.Members {
			m.Start()
		}
		holder := w.Members[0]
		_, err := holder.Cluster().Lock(w.Until(5*time.Second), "early", distlock.Detached(5*time.Second))
		w.WantFailure("Lock", err, "this cluster is new", context.DeadlineExceeded)
		w.Add(1, world.DefaultSessionTTL, world.Restarts)
		w.Members[3].Start()

		err = o.lock(holder, "k", distlock.Detached(5*time.Second)).Extend(w.Until(time.Second), time.Hour)
		if err == nil {
			w.Fatalf("an acknowledged grant is lost with its cluster, because nothing stores it")
		}
		w.WantFailure("Extend", err, "a Witness or a DataDir", distlock.ErrInvalid)
	})
}
