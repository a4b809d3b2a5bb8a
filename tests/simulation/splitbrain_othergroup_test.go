package simulation_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/godistlock/distlock/tests/simulation/world"
)

// In these tests, Peers lists a process that has the same secret and another Group.

// rename restarts m with another Group, as the first step of a rollout does.
func rename(w *world.World, m *world.Member) {
	w.LeaveInTurn(m)
	m.Config.Group = "renamed"
	m.Start()
}

func TestVirtualARolloutThatChangesTheGroupStalls(t *testing.T) {
	for name, hasWitness := range map[string]bool{"without a witness": false, "with a witness": true} {
		t.Run(name, func(t *testing.T) {
			world.Run(t, 1, func(w *world.World) {
				witness := world.NewTable()
				w.Add(3, func(m *world.Member) {
					m.Config.Expect = 1
					if hasWitness {
						m.Config.Witness = witness
					}
				})
				startAll(w.Members)
				held, err := w.Members[0].Cluster().Lock(w.Until(2*time.Minute), "k")
				if err != nil {
					w.Fatalf("Lock() = %v", err)
				}
				renamed := w.Members[2]
				rename(w, renamed)
				staysTheOnlyHolder(w, held, renamed, 3*time.Minute)
				if held.Err() != nil {
					w.Errorf("the running cluster lost its lock: %v", held.Err())
				}
				err = renamed.Cluster().WaitReady(w.Until(time.Second))
				for _, advice := range []string{"restore its Group", "remove", "Reform", w.Peers[0]} {
					if err == nil || !strings.Contains(err.Error(), advice) || strings.Contains(err.Error(), "same Group") {
						w.Errorf("WaitReady() = %v, want %q, and no advice to use the same Group", err, advice)
					}
				}
			})
		})
	}
}

// The listed process belongs to another service, so the operator needs a warning and a way out.
func TestVirtualAnotherGroupBlocksAFullRestartUntilReform(t *testing.T) {
	world.Run(t, 1, func(w *world.World) {
		w.Add(3, func(m *world.Member) { m.Config.Expect = 2 })
		startAll(w.Members)
		ours, other := w.Members[:2], w.Members[2]
		if _, err := ours[0].Cluster().Lock(w.Until(time.Minute), "before"); err != nil {
			w.Fatalf("Lock() = %v", err)
		}
		rename(w, other)
		time.Sleep(time.Minute)
		w.WantLogged("would block a new cluster")

		for _, m := range ours {
			m.Crash()
		}
		startAll(ours)
		if _, err := ours[0].Cluster().Lock(w.Until(2*time.Minute), "k"); err == nil {
			w.Fatalf("Lock() = nil, want the new cluster to wait")
		}
		if gone := overview(ours[0]).Gone; !slices.Equal(gone, w.Peers[2:]) {
			w.Errorf("the dashboard offers Reform for %q, want %q", gone, w.Peers[2:])
		}
		if err := ours[0].Cluster().Reform(w.Until(time.Minute), w.Peers[2]); err != nil {
			w.Fatalf("Reform() = %v", err)
		}
		if _, err := ours[0].Cluster().Lock(w.Until(20*time.Second), "k"); err != nil {
			w.Errorf("after Reform: Lock() = %v", err)
		}
	})
}

func TestVirtualAnotherGroupDoesNotDelayATakeover(t *testing.T) {
	for name, c := range map[string]struct {
		stop  func(*world.World, *world.Member)
		limit time.Duration
	}{
		"after a crash":             {func(_ *world.World, m *world.Member) { m.Crash() }, 35 * time.Second},
		"after a graceful shutdown": {func(w *world.World, m *world.Member) { w.LeaveInTurn(m) }, 13 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			world.Run(t, 1, func(w *world.World) {
				witness := world.NewTable()
				w.Add(3, func(m *world.Member) { m.Config.Witness = witness })
				startAll(w.Members)
				last := w.Members[0]
				l, err := last.Cluster().Lock(w.Until(2*time.Minute), "before")
				if err != nil {
					w.Fatalf("Lock() = %v", err)
				}
				w.Unlock(l)
				rename(w, w.Members[1])
				rename(w, w.Members[2])
				c.stop(w, last)
				last.Start()
				if _, err := last.Cluster().Lock(w.Until(c.limit), "k"); err != nil {
					w.Errorf("Lock() = %v, want a lock within %v", err, c.limit)
				}
			})
		})
	}
}
