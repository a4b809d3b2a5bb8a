package simulation_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/dashboard/diagnose"
	"github.com/godistlock/distlock/internal/formation/advice"
	"github.com/godistlock/distlock/internal/replica/store"
	"github.com/godistlock/distlock/internal/testkit/testhook"
	"github.com/godistlock/distlock/internal/transport/mux"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// explains checks that m gives all texts as the reason for its wait: in the error of WaitReady, in
// /readyz and on the dashboard.
func explains(m *world.Member, texts ...string) {
	m.World.T.Helper()
	c := m.Cluster()
	err := c.WaitReady(m.World.Until(100 * time.Millisecond))
	m.World.Note("%s waits: %v", m.Config.Name, err)
	for _, text := range texts {
		m.World.WantFailure("WaitReady of "+m.Config.Name, err, text, distlock.ErrNoQuorum)
		wantPage(m.World, c, "readyz", nil, text, http.StatusServiceUnavailable)
		awaitOverview(m, 2*time.Second, "(?i)"+regexp.QuoteMeta(text))
	}
}

// wantNoReformAdvised checks the log so far, and what each process says now.
func wantNoReformAdvised(w *world.World) {
	w.T.Helper()
	texts := w.Logs.String()
	for _, m := range w.Running() {
		texts += fmt.Sprintln(m.Cluster().Status().Reason, overview(m).Findings)
	}
	if advised := regexp.MustCompile(`.*with Reform.*`).FindString(texts); advised != "" {
		w.Fatalf("Reform is advised early: %s", advised)
	}
}

// confirmsGone waits until the dashboard of m offers Reform for exactly gone, and confirms that.
func confirmsGone(m *world.Member, gone ...string) {
	m.World.T.Helper()
	if o := awaitOverview(m, advice.GoneAfter+5*time.Second, "\ngone: "); !slices.Equal(o.Gone, gone) {
		m.World.Fatalf("%s lists %q as gone, want %q", m.Config.Name, o.Gone, gone)
	}
	if err := m.Node().Dashboard.ConfirmGone(context.Background(), "anna", gone); err != nil && !errors.Is(err, diagnose.ErrPending) {
		m.World.Fatalf("reform: %v", err)
	}
}

// registry is a Discover whose result a test changes.
type registry struct{ addrs atomic.Pointer[[]string] }

func (r *registry) set(addrs ...string) { r.addrs.Store(&addrs) }

// serve makes r the only source of addresses for all members of w. It lists them all.
func (r *registry) serve(w *world.World) {
	r.set(w.Peers...)
	for _, m := range w.Members {
		m.Config.Peers, m.Config.Discover = nil, func(context.Context) ([]string, error) { return *r.addrs.Load(), nil }
	}
}

func callStartOn(members ...*world.Member) {
	for _, m := range members {
		m.Start()
	}
}

// serveHTTP answers each connection to the port of m as a web server does, until stop.
func serveHTTP(m *world.Member) (stop func()) {
	l, packets, err := m.World.Net.Host(m.IP).Listen(m.Config.Bind)
	m.World.Succeeds(err)
	done := make(chan struct{})
	go func() { // ends with the listener
		defer close(done)
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			_, _ = io.WriteString(c, "HTTP/1.1 400 Bad Request\r\nConnection: close\r\n\r\n")
			time.Sleep(10 * time.Millisecond)
			c.Close()
		}
	}()
	return func() { l.Close(); packets.Close(); <-done }
}

func TestVirtualAdviceForUnaccountedAddresses(t *testing.T) {
	world.Run(t, 2, func(w *world.World) {
		w.Add(5)
		new(registry).serve(w)
		w.Net.Isolate(w.Members[3].IP)
		defer serveHTTP(w.Members[4])()
		callStartOn(w.Members[:3]...)
		time.Sleep(12 * time.Second)
		seen := "10.0.0.4:7950 (no answer), 10.0.0.5:7950 (another program answers on this port)"
		for _, m := range w.Running() {
			explains(m, seen, "make them reachable")
		}
		w.WantLogged(seen)
		wantNoReformAdvised(w) // the machines may still boot
		if gone := overview(w.Members[2]).Gone; gone != nil {
			w.Errorf("Reform is offered early: %q", gone)
		}
		time.Sleep(advice.GoneAfter - time.Since(w.Began))
		for _, m := range w.Running() {
			explains(m, seen, "confirm with Reform")
		}
		confirmsGone(w.Members[2], "10.0.0.4:7950", "10.0.0.5:7950")
		waitReady(w, w.Members[0].Cluster())
		awaitOverview(w.Members[1], 5*time.Second, "other-program: Another program answers at 10.0.0.5:7950")
	})
}

// A process with a slow disk belongs to its cluster before it has opened the log that names the
// voters.
func TestVirtualASlowStartAdvisesNoReform(t *testing.T) {
	world.Run(t, 2, func(w *world.World) {
		w.Add(3, world.OnDisk, func(m *world.Member) {
			m.Hooks.Store = func(s store.Store) store.Store {
				time.Sleep(1500 * time.Millisecond)
				return world.SkipSync(s)
			}
		})
		for range 2 { // the first start, and one from the disks
			callStartOn(w.Members...)
			for range 20 {
				time.Sleep(500 * time.Millisecond)
				wantNoReformAdvised(w)
			}
			for _, m := range w.Members {
				waitReady(w, m.Cluster())
			}
			for _, m := range w.Members {
				m.Crash()
			}
		}
	})
}

// A program that exits after a failed Join never waits for longer than that.
func TestVirtualJoinAdvisesReformAtItsDefaultTimeout(t *testing.T) {
	world.Run(t, 1, func(w *world.World) {
		w.Add(3, func(m *world.Member) { m.Config.JoinTimeout = 0 })
		w.Net.Isolate(w.Members[0].IP)
		w.WantFailure("Join", w.Members[0].Join(context.Background()), "confirm with Reform", distlock.ErrNoQuorum)
	})
}

func TestVirtualAdviceInABlockedGracePeriod(t *testing.T) {
	world.Run(t, 2, func(w *world.World) {
		w.Add(3, func(m *world.Member) { m.Config.SessionTTL = 10 * time.Second })
		dns := new(registry)
		dns.serve(w)
		callStartOn(w.Members...)
		follower := w.Others(w.Leader())[0]
		awaitOverview(follower, 3*time.Second, `grace-period: New cluster: no locks are granted until \d`)
		w.Net.Isolate("10.0.0.8")
		w.Net.Isolate("10.0.0.9")
		dns.set(append(slices.Clone(w.Peers), "10.0.0.8:7950", "10.0.0.9:7950")...)
		time.Sleep(12 * time.Second)
		explains(follower, "10.0.0.8:7950 (no answer), 10.0.0.9:7950 (no answer)")
		wantNoReformAdvised(w)
		time.Sleep(advice.GoneAfter)
		explains(follower, "confirm with Reform")
		confirmsGone(follower, "10.0.0.8:7950", "10.0.0.9:7950")
		waitReady(w, follower.Cluster())
	})
}

// The voters of a stored cluster return, and find a process of another cluster that has no leader.
func TestVirtualAdviceInABlockedResume(t *testing.T) {
	world.Run(t, 1, func(w *world.World) {
		w.Add(6, world.OnDisk, func(m *world.Member) { m.Config.Expect = 3 })
		dns, old, next := new(registry), w.Members[:3], w.Members[3:]
		dns.serve(w)
		for _, side := range [][]*world.Member{old, next} {
			for _, m := range w.Running() {
				m.Crash()
			}
			w.JoinAll(side...)
			w.Within(20*time.Second, "all are voters", func() bool { return w.VoterCount() == 3 })
		}
		next[1].Crash()
		next[2].Crash()
		time.Sleep(5 * time.Second)
		callStartOn(old...)
		time.Sleep(15 * time.Second)
		for _, m := range old {
			explains(m, "another cluster of this group is running", "10.0.0.4:7950")
		}
		if err := old[1].Cluster().WaitReady(w.Until(time.Second)); strings.Count(fmt.Sprint(err), "of this group is running") != 1 {
			w.Errorf("the reason is not given once: %v", err)
		}
		if o := overview(old[0]); o.Verdict.Level != diagnose.Bad || o.Gone != nil {
			w.Errorf("verdict %v, gone %q", o.Verdict, o.Gone)
		}
		next[0].Crash()
		waitReady(w, old[0].Cluster())
	})
}

func TestVirtualAdviceForTooFewProcesses(t *testing.T) {
	for name, listed := range map[string]int{"the third is listed": 3, "the third is not listed": 2} {
		t.Run(name, func(t *testing.T) {
			world.Run(t, 1, func(w *world.World) {
				w.Add(listed)
				callStartOn(w.Members[:2]...)
				time.Sleep(2 * time.Second)
				m, gone := w.Members[1], "every missing process"
				explains(m, "sees 2 of the 3 processes")
				if listed == 3 {
					gone = "10.0.0.3:7950"
					explains(m, "missing: 10.0.0.3:7950 (refuses the connection)", "check that Peers is correct")
				} else {
					explains(m, "list no more processes", "lower Expect")
				}
				confirmsGone(m, gone)
				waitReady(w, w.Members[0].Cluster())
			})
		})
	}
}

// The list may hide a running cluster, so lowering Expect or calling Reform could start a second.
func TestVirtualAdviceForAPartialList(t *testing.T) {
	world.Run(t, 1, func(w *world.World) {
		w.Add(1, func(m *world.Member) {
			m.Config.Peers = nil
			m.Config.Discover = func(context.Context) ([]string, error) {
				return []string{m.Config.Bind}, errors.New("the registry is down")
			}
		})
		callStartOn(w.Members...)
		time.Sleep(2 * advice.GoneAfter)
		explains(w.Members[0], "the registry is down", "fix Discover")
		wantNoReformAdvised(w)
		if logged := w.Logs.String(); strings.Contains(logged, "lower Expect") {
			w.Errorf("got the advice to lower Expect, want none:\n%s", logged)
		}
	})
}

// Only the process whose turn it is to found the cluster dials all addresses at once.
func TestVirtualAdviceNamesAddressesOfALongListSoon(t *testing.T) {
	world.Run(t, 1, func(w *world.World) {
		w.Add(100)
		m := w.Members[50]
		m.Start()
		time.Sleep(2 * time.Second)
		explains(m, "missing: 10.0.0.100:7950 (", "and 91 more")
	})
}

func TestVirtualAdviceForAnotherSecret(t *testing.T) {
	world.Run(t, 1, func(w *world.World) {
		w.Add(3, func(m *world.Member) { m.Config.Insecure, m.Config.Secret = false, strings.Repeat("Qz7m", 8) })
		w.Members[2].Config.Secret += "\n"
		callStartOn(w.Members...)
		time.Sleep(5 * time.Second)
		explains(w.Members[0], "10.0.0.3:7950 (it has a different Secret")
		explains(w.Members[2], "10.0.0.1:7950 (it has a different Secret", "10.0.0.2:7950 (it has a different Secret")
		time.Sleep(advice.GoneAfter)
		if o := awaitOverview(w.Members[2], 2*time.Second, "a different Secret"); len(o.Gone) > 0 {
			w.Errorf("the dashboard offers Reform for %q, which answer", o.Gone)
		}
	})
}

func TestVirtualAdviceForAnUnreachableAnnouncement(t *testing.T) {
	for name, wrong := range map[string]int{"all": 3, "one": 1} {
		t.Run(name, func(t *testing.T) {
			world.Run(t, 2, func(w *world.World) {
				w.Add(3)
				for _, m := range w.Members[3-wrong:] {
					outside := fmt.Sprint("10.88.0.", m.Index+1)
					m.Config.Advertise = outside + ":7950"
					w.Net.Isolate(outside)
				}
				callStartOn(w.Members...)
				time.Sleep(advice.GoneAfter + 5*time.Second)
				for _, m := range w.Members[3-wrong:] {
					explains(m, "this process advertises "+m.Config.Advertise, "set Advertise to "+m.Config.Bind)
					if gone := overview(m).Gone; gone != nil {
						w.Errorf("%s offers Reform for %q, although all processes answer", m.Config.Name, gone)
					}
				}
			})
		})
	}
}

// mappedPorts is a network in which a stream arrives at another port than the one that was dialed.
type mappedPorts struct{ mux.Network }

type mappedConn struct{ net.Conn }

func (c mappedConn) RemoteAddr() net.Addr {
	addr := *c.Conn.RemoteAddr().(*net.TCPAddr)
	addr.Port++
	return &addr
}

func (n mappedPorts) Dial(ctx context.Context, addr string) (net.Conn, error) {
	c, err := n.Network.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	return mappedConn{c}, nil
}

func TestVirtualAdviceForMappedPorts(t *testing.T) {
	world.Run(t, 2, func(w *world.World) {
		w.Add(3)
		start := func(members ...*world.Member) {
			for _, m := range members {
				c, err := testhook.Start(m.Config, testhook.Environment{Network: mappedPorts{m.NewInstance()}, Clock: m.Clock, Hooks: m.Hooks})
				w.Succeeds(err)
				m.SetCluster(c)
			}
		}
		start(w.Members...)
		waitReady(w, w.Members[0].Cluster())
		w.Within(20*time.Second, "all are voters", func() bool { return w.VoterCount() == 3 })
		w.Members[1].Crash()
		w.Members[2].Crash()
		start(w.Members[1:]...)
		time.Sleep(10 * time.Second)
		explains(w.Members[0], "ports are mapped, so a restart does not prove")
		confirmsGone(w.Members[0], "m1", "m2")
		waitReady(w, w.Members[1].Cluster())
	})
}

func TestVirtualWarningsAboutASingleProcess(t *testing.T) {
	world.Run(t, 1, func(w *world.World) {
		m := w.NewMember()
		m.Config.Expect = 1
		m.Start()
		awaitOverview(m, 5*time.Second, "no-peers: Other machines can reach this process", "verdict: .*has no peers")
		w.WantLogged("cause=no-peers")
	})
}

func TestVirtualWarningAboutOneMachine(t *testing.T) {
	world.Run(t, 1, func(w *world.World) {
		w.Add(5, world.Restarts, func(m *world.Member) { m.Config.NoVote = m.Index > 2 })
		w.Members[2].Proof.Boot = w.Members[0].Proof.Boot
		w.StartVoters(3)
		awaitOverview(w.Members[4], 5*time.Second, "one-machine: The voters m0 and m2 share")
	})
}

func TestVirtualWarningsAboutUnlistedVoters(t *testing.T) {
	world.Run(t, 1, func(w *world.World) {
		w.Add(3, world.Restarts)
		dns := new(registry)
		dns.serve(w)
		dns.set(w.Peers[:2]...) // discovery lags
		w.StartVoters(3)
		m := w.Members[0]
		for i := range 60 {
			time.Sleep(time.Second)
			if i == 15 {
				dns.set(w.Peers...)
			}
			if o := overview(m); i > 3 && len(o.Findings) > 0 || strings.Contains(w.Logs.String(), "risky setup") {
				w.Fatalf("a warning about a sound setup: %v", o.Findings)
			}
		}
		dns.set(w.Peers[:2]...)
		awaitOverview(m, 70*time.Second, "unlisted: A voter is not listed: m2. The cluster could split")
		dns.set(w.Peers[0])
		awaitOverview(m, 70*time.Second, "unlisted: Most voters are not listed: m1 and m2")
		w.WantLogged("cause=unlisted")
		dns.set(w.Peers...)
		awaitOverview(m, 10*time.Second, `^verdict: Locks are granted\.\nevent`)
	})
}
