package mux

import (
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/godistlock/distlock/internal/sim/virtualtime"
	"github.com/godistlock/distlock/internal/wire"
)

const usualCost = 500 * time.Microsecond // of one handshake

// try runs a handshake of one step, and reports whether the budget has allowed it.
func (b *budget) try(now time.Time, host string, preauthenticated bool, cost time.Duration, succeeds bool) bool {
	a := attempt{host: host, preauthenticated: preauthenticated}
	ok := b.step(now, &a, cost)
	b.settle(now, &a, ok && succeeds)
	return ok
}

// step computes for cost, if the budget allows it.
func (b *budget) step(now time.Time, a *attempt, cost time.Duration) bool {
	if !b.allows(now, a) {
		return false
	}
	b.chargeStep(now, a, cost-wakeCost)
	return true
}

// Failing handshakes get a tenth of one core after a short time.
func TestFailedHandshakesHaveABudget(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		var begun atomic.Int64
		_, p, _ := start(t, func(c *Config) {
			c.Secure = func(_ net.Conn, _ bool, begin func(bool) (func(), error)) (Secured, error) {
				done, err := begin(false)
				if err != nil {
					return nil, err
				}
				begun.Add(1)
				time.Sleep(usualCost)
				done()
				return nil, errors.New("no certificate")
			}
		})
		const flood = 30 * time.Second
		for began := time.Now(); time.Since(began) < flood; time.Sleep(time.Millisecond) {
			c, err := p.dial(t.Context(), "")
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
		}
		most := int64((unknownBurst + flood/10) / usualCost)
		if n := begun.Load(); n > most || n < most*8/10 {
			t.Errorf("%d handshakes have begun, want at most %d and not much less", n, most)
		}
	})
}

// Handshakes that end with their first message are served at a limited rate: each costs little, but
// an attacker can send many.
func TestRejectedHandshakesAreRateLimited(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		_, p, _ := start(t, func(c *Config) {
			c.Secure = func(net.Conn, bool, func(bool) (func(), error)) (Secured, error) {
				return nil, errors.New("no authenticator")
			}
		})
		const number = 2000
		began := time.Now()
		for range number {
			c, err := p.dial(t.Context(), "")
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			synctest.Wait()
		}
		if took := time.Since(began); took < number*time.Second/1500 {
			t.Errorf("%d are rejected within %s", number, took)
		}
	})
}

// During a flood, the process still serves other hosts, and members at any address.
func TestAFloodDoesNotUseUpTheTimeOfOthers(t *testing.T) {
	const cost = time.Millisecond
	var b budget
	now := time.Now()
	served := 0
	for i := range 100_000 { // by 200 hosts in ten seconds
		now = now.Add(100 * time.Microsecond)
		host := fmt.Sprint(i % 200)
		if b.try(now, host, false, cost, false) {
			served++
		}
		if i < 10_000 || i%100 != 0 {
			continue
		}
		if !b.try(now, fmt.Sprint("new-host", i), false, cost, true) {
			t.Fatalf("a new host is rejected after %d handshakes", i)
		}
		if !b.try(now, host, true, cost, true) {
			t.Fatalf("a member at the address of an attacker is rejected after %d handshakes", i)
		}
	}
	if most := int((10*time.Second/10 + unknownBurst) / cost); served > most+1 {
		t.Errorf("%d handshakes were served, want at most %d", served, most)
	}
}

// At the start of a flood, none of its handshakes has failed yet. They keep no new host out.
func TestPendingHandshakesKeepNoNewHostOut(t *testing.T) {
	var b budget
	now := time.Now()
	for i := range 2000 {
		b.step(now, &attempt{host: fmt.Sprint(i % 200)}, time.Millisecond)
	}
	if !b.try(now, "new-host", false, usualCost, true) {
		t.Error("the new host is rejected")
	}
}

// The budget admits a thousand members that dial at once, even with expensive certificates. It also
// admits several new processes of one host.
func TestTheBudgetIsWideEnoughForAFleet(t *testing.T) {
	for _, c := range []struct {
		cost             time.Duration
		preauthenticated bool
		number           int
	}{{20 * time.Millisecond, true, MaxPending}, {usualCost, false, 100}} {
		var b budget
		now := time.Now()
		for i := range c.number {
			if !b.step(now, &attempt{host: "h", preauthenticated: c.preauthenticated}, c.cost) {
				t.Fatalf("process %d is rejected: preauthenticated %t", i, c.preauthenticated)
			}
		}
	}
}

// A member has given up thousands of dials while this process was too slow to serve them. It is
// neither refused nor delayed.
func TestAMemberDoesNotPayForItsTimeouts(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		_, p, _ := start(t, func(c *Config) {
			c.Secure = func(raw net.Conn, _ bool, step func(bool) (func(), error)) (Secured, error) {
				done, err := step(true)
				if err != nil {
					t.Errorf("a member is refused: %v", err)
					return nil, err
				}
				defer done()
				_, err = raw.Read(make([]byte, 1))
				return trusted{raw}, err
			}
		})
		_, _ = p.dialFrom(t, "10.0.0.7").Write([]byte("m"))
		for range 4 {
			began := time.Now()
			var dials []net.Conn
			for range MaxPending / 4 {
				dials = append(dials, p.dialFrom(t, "10.0.0.7"))
			}
			if took := time.Since(began); took > 0 {
				t.Fatalf("the dials of a member have waited for %s", took)
			}
			time.Sleep(time.Second) // each step takes this long
			for _, c := range dials {
				c.Close()
			}
			synctest.Wait()
		}
	})
}

// All handshakes of a host fail during an overload. It is served a second after the end.
func TestAnOverloadLeavesNoDebt(t *testing.T) {
	for _, preauthenticated := range []bool{false, true} {
		var b budget
		now := time.Now()
		for range 10_000 {
			now = now.Add(time.Millisecond)
			b.try(now, "h", preauthenticated, 2*time.Second, false)
		}
		if !b.try(now.Add(time.Second), "h", preauthenticated, usualCost, true) {
			t.Errorf("preauthenticated %t: the host is refused", preauthenticated)
		}
	}
}

// Connections without a free slot are cheap, but an attacker can open many. Their rate is limited.
func TestConnectionsWithoutASlotAreRateLimited(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		_, p, _ := start(t, nil)
		for range MaxPending / 2 { // one host may have no more
			p.dialFrom(t, "10.9.9.9")
		}
		const number = 2000
		began := time.Now()
		for range number {
			p.dialFrom(t, "10.9.9.9")
		}
		if took := time.Since(began); took < time.Second/2 {
			t.Errorf("%d are accepted and closed within %s", number, took)
		}
	})
}

// An attacker replays many recorded authenticators to a process that has not seen them.
func TestRepeatedMessagesKeepNoMemberOut(t *testing.T) {
	var b budget
	now := time.Now()
	for i := range 10_000 {
		now = now.Add(100 * time.Microsecond)
		b.try(now, "attacker", true, usualCost, false)
		if i%100 != 99 {
			continue
		}
		if !b.try(now, fmt.Sprint("member", i), true, usualCost, true) {
			t.Fatalf("a member is rejected after %d repeated messages of one attacker", i+1)
		}
		if !b.try(now, fmt.Sprint("new-host", i), false, usualCost, true) {
			t.Fatalf("a new process is rejected after %d repeated messages of one attacker", i+1)
		}
	}
}

// An attacker gets fewer handshakes if they are expensive, for example with a large certificate.
func TestExpensiveHandshakesAreChargedMore(t *testing.T) {
	const flood, dear = 10 * time.Second, 5 * usualCost
	for _, preauthenticated := range []bool{false, true} {
		var b budget
		began := time.Now()
		spent := time.Duration(0)
		for now := began; now.Sub(began) < flood; now = now.Add(time.Millisecond) {
			if b.try(now, "h", preauthenticated, dear, false) {
				spent += dear
			}
		}
		if most := flood/10 + unknownBurst; spent > most {
			t.Errorf("preauthenticated %t: failed handshakes took %s in %s, want at most %s", preauthenticated, spent, flood, most)
		}
	}
}

// An attacker without a trusted certificate begins handshakes and then stalls. A member at the same
// address must still connect.
func TestHandshakesThatStallKeepNoMemberOut(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		_, p, _ := start(t, func(c *Config) {
			c.Secure = func(raw net.Conn, _ bool, begin func(bool) (func(), error)) (Secured, error) {
				first := make([]byte, 1)
				if _, err := raw.Read(first); err != nil {
					return nil, err
				}
				if _, err := begin(first[0] == 'm'); err != nil {
					return nil, err
				}
				if first[0] == 'm' {
					return trusted{raw}, nil
				}
				_, err := raw.Read(first)
				return nil, err
			}
		})
		for began := time.Now(); time.Since(began) < 2*HandshakeTimeout; time.Sleep(2 * time.Millisecond) {
			go p.dialFrom(t, "10.0.0.7").Write([]byte("x"))
		}
		member := p.dialFrom(t, "10.0.0.7")
		h := newIdentity().self(wire.KindCall, wire.UUID{})
		h.Version, h.Kind = wire.ProtocolVersion, wire.KindCall
		go member.Write(append([]byte("m"), encodeHello(h)...))
		if a, err := readWelcome(member); err != nil {
			t.Errorf("the member is answered with %+v, %v", a, err)
		}
	})
}

type trusted struct{ net.Conn }

func (trusted) VerifySubject(string, string, wire.UUID) error { return nil }
func (trusted) Trust()                                        {}

// An attacker begins many handshakes, and then sends its costly certificates all at once. Few of
// them are checked, and other hosts are served.
func TestDebtKeepsOnlyFailingHostsOut(t *testing.T) {
	const dear = 10 * usualCost
	for _, preauthenticated := range []bool{false, true} {
		var b budget
		now := time.Now()
		var begun []*attempt
		for range 2500 {
			now = now.Add(time.Millisecond)
			if a := (&attempt{host: "outsider", preauthenticated: preauthenticated}); b.step(now, a, usualCost) {
				begun = append(begun, a)
			}
		}
		var spent time.Duration
		for _, a := range begun {
			if b.step(now, a, dear) {
				spent += dear
			}
			b.settle(now, a, false)
		}
		if spent > unknownBurst {
			t.Errorf("preauthenticated %t: the certificates took %s", preauthenticated, spent)
		}
		if b.try(now, "outsider", preauthenticated, usualCost, false) {
			t.Errorf("preauthenticated %t: the outsider is served before it has paid", preauthenticated)
		}
		b.try(now, "member", true, usualCost, false) // members cancel a dial now and then
		if !b.try(now, "member", true, usualCost, true) {
			t.Errorf("preauthenticated %t: a member is rejected", preauthenticated)
		}
		if !b.try(now.Add(100*time.Millisecond), "new-host", false, usualCost, true) {
			t.Errorf("preauthenticated %t: a new process is rejected after the flood", preauthenticated)
		}
		if !b.allows(now.Add(2*time.Second+time.Millisecond), &attempt{host: "outsider", preauthenticated: true}) {
			t.Errorf("preauthenticated %t: a member at the outsider's address is rejected after 2 s", preauthenticated)
		}
		if !b.try(now.Add(3*time.Second), "outsider", preauthenticated, usualCost, true) {
			t.Errorf("preauthenticated %t: a process at the outsider's address is rejected after the flood", preauthenticated)
		}
	}
}

// An attacker changes its address before it counts as failing, and sends costly certificates in
// waves.
func TestManyHostsShareOneBudget(t *testing.T) {
	const flood, dear = 2 * time.Minute, 10 * usualCost
	var b budget
	began := time.Now()
	var spent time.Duration
	for now, host := began, 0; now.Sub(began) < flood; now = now.Add(time.Second) {
		var begun []*attempt
		for ; len(begun) < 100; host++ {
			a := &attempt{host: fmt.Sprint(host)}
			if !b.step(now, a, usualCost) {
				break
			}
			begun = append(begun, a)
			spent += usualCost
		}
		for _, a := range begun {
			if b.step(now, a, dear) {
				spent += dear
			}
			b.settle(now, a, false)
		}
	}
	if most := flood/10 + bucketSize; spent > most || spent < most/2 {
		t.Errorf("failed handshakes took %s in %s, want at most %s and not much less", spent, flood, most)
	}
}

// The process is paused during the handshake of one host. That must not use up the whole budget.
func TestASlowHandshakeKeepsNoHostOut(t *testing.T) {
	var b budget
	now := time.Now()
	b.try(now, "first", false, time.Minute, false)
	for i := range 3 {
		if !b.step(now, &attempt{host: "second"}, usualCost) {
			t.Fatalf("handshake %d is rejected", i)
		}
	}
}

func TestHostsOfABudgetAreBounded(t *testing.T) {
	var b budget
	now := time.Now()
	for i := range 3 * maxHosts {
		b.try(now, fmt.Sprint("member", i), true, wakeCost, true)
		b.try(now, fmt.Sprint("outsider", i), false, wakeCost, false)
	}
	if len(b.proven) > maxHosts || len(b.failures) > maxHosts {
		t.Errorf("%d and %d hosts are remembered", len(b.proven), len(b.failures))
	}
}
