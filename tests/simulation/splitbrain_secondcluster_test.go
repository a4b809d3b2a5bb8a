package simulation_test

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
	"github.com/godistlock/distlock/internal/testkit/fixture"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// Without a witness, a new cluster only starts once it has a complete list, and every address on it
// has answered or refused. These tests check that rule, and that nothing else waits for it.

// wantNoGrant checks that m doesn't get the key of held, and that its error contains the phrases.
func wantNoGrant(w *world.World, held *distlock.Lock, m *world.Member, phrases ...string) {
	w.T.Helper()
	_, err := m.Cluster().Lock(w.Until(30*time.Second), held.Key())
	w.Succeeds(held.Err())
	if err == nil {
		w.Fatalf("a key has two holders")
	}
	for _, phrase := range phrases {
		w.WantFailure("Lock", err, phrase)
	}
}

// withoutIPv4 is a name server that fails every query for IPv4, and has an IPv6 address for every
// name.
type withoutIPv4 struct{ fixture.Resolver }

func (*withoutIPv4) LookupNetIP(_ context.Context, network, host string) ([]netip.Addr, error) {
	if network == "ip4" {
		return nil, &net.DNSError{Err: "server misbehaving", Name: host, IsTemporary: true}
	}
	return []netip.Addr{netip.MustParseAddr("fd00::1")}, nil
}

func returning(peers []string, err error) func(context.Context) ([]string, error) {
	return func(context.Context) ([]string, error) { return peers, err }
}

// A cluster runs in the east. Three processes start in the west, and each case hides the east from
// their list in another way.
func TestVirtualAnIncompleteListStartsNoCluster(t *testing.T) {
	for name, c := range map[string]struct {
		hide  func(w *world.World, cfg *distlock.Config)
		cause string
	}{
		"error": {func(_ *world.World, cfg *distlock.Config) {
			cfg.Discover = returning(cfg.Peers, errLookupDown)
		}, errLookupDown.Error()},
		"invalid-entry": {func(w *world.World, cfg *distlock.Config) {
			cfg.Discover = returning([]string{w.Members[0].IP}, nil)
		}, `peer "10.0.0.1"`},
		"too-many-entries": {func(w *world.World, cfg *distlock.Config) {
			cfg.Discover = returning(append(slices.Repeat(cfg.Peers[:1], 4096), w.Peers[:3]...), nil)
		}, "only the first 4096"},
		"short-name": {func(w *world.World, cfg *distlock.Config) {
			w.Names, cfg.Peers = &fixture.Resolver{}, append(cfg.Peers, "east:7950")
		}, "final dot"},
		"only-IPv6": {func(w *world.World, cfg *distlock.Config) {
			w.Names, cfg.Peers = &withoutIPv4{}, append(cfg.Peers, "east.test.:7950")
		}, `IPv4 addresses of "east.test."`},
	} {
		t.Run(name, func(t *testing.T) {
			world.Run(t, 1, func(w *world.World) {
				w.Add(6, func(m *world.Member) { m.Config.Expect = 3 })
				east, west := w.Members[:3], w.Members[3:]
				w.JoinAll(east...)
				held := east[0].Lock("k")
				w.Net.Partition([]string{west[0].IP, west[1].IP, west[2].IP})
				for _, m := range west {
					m.Config.Peers = slices.Clone(w.Peers[3:])
					c.hide(w, &m.Config)
				}
				startAll(west)
				wantNoGrant(w, held, west[0], c.cause)
			})
		})
	}
}

func TestVirtualReplicasWithoutPeersDoNotStart(t *testing.T) {
	world.Run(t, 1, func(w *world.World) {
		for range 2 {
			m := w.NewMember()
			if err := m.Join(w.Until(time.Minute)); err != nil {
				w.WantFailure("Join", err, "DISTLOCK_EXPECT=1", distlock.ErrInvalid)
				return
			}
			m.Lock("k")
		}
		w.Errorf("a key has two holders")
	})
}

// The holder stands for a command on a free port, which the voter doesn't list.
func TestVirtualALocalHolderOutlivesTheOnlyVoter(t *testing.T) {
	world.Run(t, 3, func(w *world.World) {
		voter, holder := w.NewMember(), w.NewMember()
		voter.MoveTo("127.0.0.1")
		voter.Config.Expect = 1
		holder.MoveTo("127.0.0.2")
		holder.Config.Peers, holder.Config.Expect, holder.Config.NoVote = []string{voter.Config.Bind}, 1, true
		for _, m := range w.Members {
			world.DefaultSessionTTL(m)
			w.JoinAll(m)
		}
		held := holder.Lock("k")
		voter.Crash()
		time.Sleep(time.Second + world.RandomDuration(w.Rand, time.Second))
		w.JoinAll(voter)
		voter.Lock("k")
		if held.Err() == nil {
			w.Errorf("a key has two holders")
		}
	})
}

// shrinkToOneVoter shuts down all members but the first, which then holds a key behind a partition.
func shrinkToOneVoter(w *world.World) *distlock.Lock {
	w.Start()
	last := w.Members[0]
	w.LeaveInTurn(w.Others(last)...)
	held := last.Lock("k")
	w.Net.Isolate(last.IP)
	return held
}

// The operator names a machine that is really gone, and overlooks the only voter.
func TestVirtualReformOnlyCoversTheNamedAddresses(t *testing.T) {
	world.Run(t, 1, func(w *world.World) {
		w.Add(4)
		held := shrinkToOneVoter(w)
		gone, restarted := w.Members[1], w.Members[2:]
		w.Net.Isolate(gone.IP)
		startAll(restarted)
		time.Sleep(10 * time.Second)
		err := restarted[0].Cluster().Reform(w.Until(time.Minute), gone.Config.Bind)
		wantNoGrant(w, held, restarted[0], w.Members[0].Config.Bind)
		w.WantFailure("Reform", err, w.Members[0].Config.Bind)
	})
}

// "cat >reform" creates the file, and the operator types the names later.
func TestVirtualAnEmptyReformFileConfirmsNobody(t *testing.T) {
	world.Run(t, 1, func(w *world.World) {
		w.Add(3, world.OnDisk)
		w.StartVoters(3)
		survivor, others := w.Members[0], w.Members[1:]
		time.Sleep(5 * time.Second)
		w.Net.Isolate(survivor.IP)
		time.Sleep(10 * time.Second)
		held := others[0].Lock("k")

		file, err := os.Create(filepath.Join(survivor.Config.DataDir, "reform"))
		w.Succeeds(err)
		defer file.Close()
		wantNoGrant(w, held, survivor)
		w.WantLogged("it names nobody")

		for _, m := range others {
			m.Crash()
		}
		_, err = file.WriteString("m1, m2\n")
		w.Succeeds(errors.Join(err, file.Close()))
		survivor.Lock("k")
	})
}

// A process whose Join has failed can't call Reform, so the error must offer something else.
func TestVirtualAFailedJoinNamesACureForTheNextStart(t *testing.T) {
	for name, c := range map[string]struct {
		block  func(w *world.World)
		advice string
	}{
		"a dead machine": {func(w *world.World) { w.Net.Isolate(w.Members[3].IP) }, "remove them from Peers"},
		"an unused name": {func(w *world.World) { w.Peers[3] = "m3:7950" }, "remove an unused name from Peers"},
		"an empty list": {func(w *world.World) {
			for _, m := range w.Members {
				m.Config.Peers, m.Config.Discover = nil, returning(nil, nil)
			}
		}, "make them list this process"},
	} {
		for _, timeout := range []time.Duration{10 * time.Second, 30 * time.Second} {
			t.Run(name+"/"+timeout.String(), func(t *testing.T) {
				world.Run(t, 1, func(w *world.World) {
					w.Add(4, func(m *world.Member) { m.Config.JoinTimeout = timeout })
					w.Names = &fixture.Resolver{}
					c.block(w)
					running := w.Members[:3]
					for _, m := range running {
						m.Begin()
					}
					for _, m := range running {
						<-m.Joining.Done
						w.WantFailure("Join", m.Joining.Err, c.advice, distlock.ErrNoQuorum)
						m.Config.Peers = w.Peers[:3]
					}
					w.JoinAll(running...)
				})
			})
		}
	}
}

// Only a new cluster without a witness needs the complete list.
func TestVirtualAnIncompleteListDelaysOnlyANewCluster(t *testing.T) {
	damageList := func(w *world.World) {
		w.Names = &fixture.Resolver{}
		for _, m := range w.Members {
			m.Config.Peers = append(slices.Clone(w.Peers), "unused:7950")
			m.Config.Discover = returning(w.Peers[:1], errLookupDown)
		}
	}
	wantLockWithin := func(w *world.World, limit time.Duration, members ...*world.Member) {
		w.T.Helper()
		began := time.Now()
		w.JoinAll(members...)
		members[0].Lock("k")
		w.WantBetween("the time until the first lock", time.Since(began), 0, limit)
	}
	t.Run("a rolling update", func(t *testing.T) {
		world.Run(t, 1, func(w *world.World) {
			w.Add(3, func(m *world.Member) { m.Config.Expect = 2 })
			w.StartVoters(3)
			w.LeaveInTurn(w.Members[1:]...)
			damageList(w)
			wantLockWithin(w, time.Second, w.Members[1])
		})
	})
	t.Run("resuming from disk", func(t *testing.T) {
		world.Run(t, 1, func(w *world.World) {
			w.Add(3, world.Restarts, world.OnDisk, world.DefaultSessionTTL)
			w.StartVoters(3)
			for _, m := range w.Members {
				m.Crash()
			}
			damageList(w)
			wantLockWithin(w, 3*time.Second, w.Members...)
		})
	})
	t.Run("a takeover after a shutdown", func(t *testing.T) {
		world.Run(t, 1, func(w *world.World) {
			witness := distlocktest.NewWitness()
			w.Add(3, world.DefaultSessionTTL, func(m *world.Member) { m.Config.Witness, m.Config.Expect = witness, 0 })
			w.StartVoters(3)
			w.LeaveInTurn(w.Members...)
			for _, m := range w.Members {
				m.Config.Discover = returning(nil, errLookupDown)
			}
			wantLockWithin(w, fixture.DefaultSessionTTL+3*time.Second, w.Members...) // the grace period
		})
	})
}
