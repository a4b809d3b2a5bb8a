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
	"github.com/godistlock/distlock/internal/bootstrap/advice"
	"github.com/godistlock/distlock/internal/dashboard/diagnose"
	"github.com/godistlock/distlock/internal/harness/testhook"
	"github.com/godistlock/distlock/internal/replica/store"
	"github.com/godistlock/distlock/internal/transport/mux"
)

// explains checks that m gives all texts as the reason for its wait: in the error of WaitReady, in
// /readyz and on the dashboard.
func (m *member) explains(texts ...string) {
	m.w.t.Helper()
	c := m.cluster()
	err := c.WaitReady(m.w.until(100 * time.Millisecond))
	m.w.note("%s waits: %v", m.cfg.Name, err)
	for _, text := range texts {
		m.w.wantFailure("WaitReady of "+m.cfg.Name, err, text, distlock.ErrNoQuorum)
		m.w.wantPage(c, "readyz", nil, text, http.StatusServiceUnavailable)
		m.awaitOverview(2*time.Second, "(?i)"+regexp.QuoteMeta(text))
	}
}

func (w *world) wantLogged(text string) {
	w.t.Helper()
	if !strings.Contains(w.logs.String(), text) {
		w.errorf("the log lacks %q", text)
	}
}

// wantNoReformAdvised checks the log so far, and what each process says now.
func (w *world) wantNoReformAdvised() {
	w.t.Helper()
	texts := w.logs.String()
	for _, m := range w.running() {
		texts += fmt.Sprintln(m.cluster().Status().Reason, m.overview().Findings)
	}
	if advised := regexp.MustCompile(`.*with Reform.*`).FindString(texts); advised != "" {
		w.fatalf("Reform is advised early: %s", advised)
	}
}

// confirmsGone waits until the dashboard of m offers Reform for exactly gone, and confirms that.
func (m *member) confirmsGone(gone ...string) {
	m.w.t.Helper()
	if o := m.awaitOverview(advice.GoneAfter+5*time.Second, "\ngone: "); !slices.Equal(o.Gone, gone) {
		m.w.fatalf("%s lists %q as gone, want %q", m.cfg.Name, o.Gone, gone)
	}
	if err := m.ownNode().Dashboard.ConfirmGone(context.Background(), "anna", gone); err != nil && !errors.Is(err, diagnose.ErrPending) {
		m.w.fatalf("reform: %v", err)
	}
}

// registry is a Discover whose result a test changes.
type registry struct{ addrs atomic.Pointer[[]string] }

func (r *registry) set(addrs ...string) { r.addrs.Store(&addrs) }

// serve makes r the only source of addresses for all members of w. It lists them all.
func (r *registry) serve(w *world) {
	r.set(w.peers...)
	for _, m := range w.members {
		m.cfg.Peers, m.cfg.Discover = nil, func(context.Context) ([]string, error) { return *r.addrs.Load(), nil }
	}
}

func callStartOn(members ...*member) {
	for _, m := range members {
		m.callStart()
	}
}

// serveHTTP answers each connection to the port of m as a web server does, until stop.
func (m *member) serveHTTP() (stop func()) {
	l, packets, err := m.w.net.Host(m.ip).Listen(m.cfg.Bind)
	m.w.succeeds(err)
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
	virtual(t, 2, func(w *world) {
		w.add(5)
		new(registry).serve(w)
		w.net.Isolate(w.members[3].ip)
		defer w.members[4].serveHTTP()()
		callStartOn(w.members[:3]...)
		time.Sleep(12 * time.Second)
		seen := "10.0.0.4:7950 (no answer), 10.0.0.5:7950 (another program answers on this port)"
		for _, m := range w.running() {
			m.explains(seen, "make them reachable")
		}
		w.wantLogged(seen)
		w.wantNoReformAdvised() // the machines may still boot
		if gone := w.members[2].overview().Gone; gone != nil {
			w.errorf("Reform is offered early: %q", gone)
		}
		time.Sleep(advice.GoneAfter - time.Since(w.began))
		for _, m := range w.running() {
			m.explains(seen, "confirm with Reform")
		}
		w.members[2].confirmsGone("10.0.0.4:7950", "10.0.0.5:7950")
		w.waitReady(w.members[0].cluster())
		w.members[1].awaitOverview(5*time.Second, "other-program: Another program answers at 10.0.0.5:7950")
	})
}

// A process with a slow disk belongs to its cluster before it has opened the log that names the
// voters.
func TestVirtualASlowStartAdvisesNoReform(t *testing.T) {
	virtual(t, 2, func(w *world) {
		w.add(3, onDisk, func(m *member) {
			m.hooks.Store = func(s store.Store) store.Store {
				time.Sleep(1500 * time.Millisecond)
				return skipSync(s)
			}
		})
		for range 2 { // the first start, and one from the disks
			callStartOn(w.members...)
			for range 20 {
				time.Sleep(500 * time.Millisecond)
				w.wantNoReformAdvised()
			}
			for _, m := range w.members {
				w.waitReady(m.cluster())
			}
			for _, m := range w.members {
				m.crash()
			}
		}
	})
}

// A program that exits after a failed Join never waits for longer than that.
func TestVirtualJoinAdvisesReformAtItsDefaultTimeout(t *testing.T) {
	virtual(t, 1, func(w *world) {
		w.add(3, func(m *member) { m.cfg.JoinTimeout = 0 })
		w.net.Isolate(w.members[0].ip)
		w.wantFailure("Join", w.members[0].join(context.Background()), "confirm with Reform", distlock.ErrNoQuorum)
	})
}

func TestVirtualAdviceInABlockedGracePeriod(t *testing.T) {
	virtual(t, 2, func(w *world) {
		w.add(3, func(m *member) { m.cfg.SessionTTL = 10 * time.Second })
		dns := new(registry)
		dns.serve(w)
		callStartOn(w.members...)
		follower := w.others(w.leader())[0]
		follower.awaitOverview(3*time.Second, `grace-period: New cluster: locks are granted from \d`)
		w.net.Isolate("10.0.0.8")
		w.net.Isolate("10.0.0.9")
		dns.set(append(slices.Clone(w.peers), "10.0.0.8:7950", "10.0.0.9:7950")...)
		time.Sleep(12 * time.Second)
		follower.explains("10.0.0.8:7950 (no answer), 10.0.0.9:7950 (no answer)")
		w.wantNoReformAdvised()
		time.Sleep(advice.GoneAfter)
		follower.explains("confirm with Reform")
		follower.confirmsGone("10.0.0.8:7950", "10.0.0.9:7950")
		w.waitReady(follower.cluster())
	})
}

// The voters of a stored cluster return, and find a process of another cluster that has no leader.
func TestVirtualAdviceInABlockedResume(t *testing.T) {
	virtual(t, 1, func(w *world) {
		w.add(6, onDisk, func(m *member) { m.cfg.Expect = 3 })
		dns, old, next := new(registry), w.members[:3], w.members[3:]
		dns.serve(w)
		for _, side := range [][]*member{old, next} {
			for _, m := range w.running() {
				m.crash()
			}
			w.joinAll(side...)
			w.within(20*time.Second, "all are voters", func() bool { return w.voterCount() == 3 })
		}
		next[1].crash()
		next[2].crash()
		time.Sleep(5 * time.Second)
		callStartOn(old...)
		time.Sleep(15 * time.Second)
		for _, m := range old {
			m.explains("another cluster of this group is running", "10.0.0.4:7950")
		}
		if err := old[1].cluster().WaitReady(w.until(time.Second)); strings.Count(fmt.Sprint(err), "of this group is running") != 1 {
			w.errorf("the reason is not given once: %v", err)
		}
		if o := old[0].overview(); o.Verdict.Level != diagnose.Bad || o.Gone != nil {
			w.errorf("verdict %v, gone %q", o.Verdict, o.Gone)
		}
		next[0].crash()
		w.waitReady(old[0].cluster())
	})
}

func TestVirtualAdviceForTooFewProcesses(t *testing.T) {
	for name, listed := range map[string]int{"the third is listed": 3, "the third is not listed": 2} {
		t.Run(name, func(t *testing.T) {
			virtual(t, 1, func(w *world) {
				w.add(listed)
				callStartOn(w.members[:2]...)
				time.Sleep(2 * time.Second)
				m, gone := w.members[1], "every missing process"
				m.explains("sees 2 of the 3 processes")
				if listed == 3 {
					gone = "10.0.0.3:7950"
					m.explains("missing: 10.0.0.3:7950 (refuses the connection)", "check that Peers is correct")
				} else {
					m.explains("list no more processes", "lower Expect")
				}
				m.confirmsGone(gone)
				w.waitReady(w.members[0].cluster())
			})
		})
	}
}

// Only the process whose turn it is to found the cluster dials all addresses at once.
func TestVirtualAdviceNamesAddressesOfALongListSoon(t *testing.T) {
	virtual(t, 1, func(w *world) {
		w.add(100)
		m := w.members[50]
		m.callStart()
		time.Sleep(2 * time.Second)
		m.explains("missing: 10.0.0.100:7950 (", "and 91 more")
	})
}

func TestVirtualAdviceForAnotherSecret(t *testing.T) {
	virtual(t, 1, func(w *world) {
		w.add(3, func(m *member) { m.cfg.Insecure, m.cfg.Secret = false, strings.Repeat("s", 32) })
		w.members[2].cfg.Secret += "\n"
		callStartOn(w.members...)
		time.Sleep(5 * time.Second)
		w.members[0].explains("10.0.0.3:7950 (it has a different Secret")
		w.members[2].explains("10.0.0.1:7950 (it has a different Secret", "10.0.0.2:7950 (it has a different Secret")
		time.Sleep(advice.GoneAfter)
		if o := w.members[2].awaitOverview(2*time.Second, "a different Secret"); len(o.Gone) > 0 {
			w.errorf("the dashboard offers Reform for %q, which answer", o.Gone)
		}
	})
}

func TestVirtualAdviceForAnUnreachableAnnouncement(t *testing.T) {
	for name, wrong := range map[string]int{"all": 3, "one": 1} {
		t.Run(name, func(t *testing.T) {
			virtual(t, 2, func(w *world) {
				w.add(3)
				for _, m := range w.members[3-wrong:] {
					outside := fmt.Sprint("10.88.0.", m.i+1)
					m.cfg.Advertise = outside + ":7950"
					w.net.Isolate(outside)
				}
				callStartOn(w.members...)
				time.Sleep(advice.GoneAfter + 5*time.Second)
				for _, m := range w.members[3-wrong:] {
					m.explains("this process advertises "+m.cfg.Advertise, "set Advertise to "+m.cfg.Bind)
					if gone := m.overview().Gone; gone != nil {
						w.errorf("%s offers Reform for %q, although all processes answer", m.cfg.Name, gone)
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
	virtual(t, 2, func(w *world) {
		w.add(3)
		start := func(members ...*member) {
			for _, m := range members {
				c, err := testhook.Start(m.cfg, testhook.Environment{Network: mappedPorts{m.newInstance()}, Clock: m.clock, Hooks: m.hooks})
				w.succeeds(err)
				m.c = c
			}
		}
		start(w.members...)
		w.waitReady(w.members[0].cluster())
		w.within(20*time.Second, "all are voters", func() bool { return w.voterCount() == 3 })
		w.members[1].crash()
		w.members[2].crash()
		start(w.members[1:]...)
		time.Sleep(10 * time.Second)
		w.members[0].explains("ports are mapped, so a restart does not prove")
		w.members[0].confirmsGone("m1", "m2")
		w.waitReady(w.members[1].cluster())
	})
}

func TestVirtualWarningsAboutASingleProcess(t *testing.T) {
	virtual(t, 1, func(w *world) {
		m := w.newMember()
		m.callStart()
		m.awaitOverview(5*time.Second, "no-peers: Other machines can reach this process", "verdict: .*has no peers", "voters: .*If one fails")
		w.wantLogged("cause=no-peers")
	})
}

func TestVirtualWarningsAboutExpectAndOneMachine(t *testing.T) {
	virtual(t, 1, func(w *world) {
		w.add(5, restarts, func(m *member) { m.cfg.NoVote = m.i > 2 })
		w.members[2].proof.Boot = w.members[0].proof.Boot
		w.startVoters(3)
		w.members[4].awaitOverview(5*time.Second, "verdict: .*could split", "expect: Expect is 3, but Peers has 5 .* at least 4",
			"one-machine: The voters m0 and m2 share")
		w.wantLogged("Set Expect to at least 4")
	})
}

func TestVirtualWarningAboutTwoProcessesThatExpectOne(t *testing.T) {
	virtual(t, 1, func(w *world) {
		w.add(2, func(m *member) { m.cfg.Expect = 1 })
		w.startVoters(2)
		w.members[1].awaitOverview(5*time.Second, "expect: Expect is 1, but Peers has 2 .* at least 2")
	})
}

func TestVirtualWarningsAboutUnlistedVoters(t *testing.T) {
	virtual(t, 1, func(w *world) {
		w.add(3, restarts)
		dns := new(registry)
		dns.serve(w)
		dns.set(w.peers[:2]...) // discovery lags
		w.startVoters(3)
		m := w.members[0]
		for i := range 60 {
			time.Sleep(time.Second)
			if i == 15 {
				dns.set(w.peers...)
			}
			if o := m.overview(); i > 3 && len(o.Findings) > 0 || strings.Contains(w.logs.String(), "risky setup") {
				w.fatalf("a warning about a sound setup: %v", o.Findings)
			}
		}
		dns.set(w.peers[:2]...)
		m.awaitOverview(70*time.Second, "unlisted: A voter is not listed: m2. The cluster could split")
		dns.set(w.peers[0])
		m.awaitOverview(70*time.Second, "unlisted: Most voters are not listed: m1 and m2")
		w.wantLogged("cause=unlisted")
		dns.set(w.peers...)
		m.awaitOverview(10*time.Second, `^verdict: Locks are granted\.\nevent`)
	})
}
