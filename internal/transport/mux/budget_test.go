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

// Failing handshakes get a tenth of one core after a short time.
func TestFailedHandshakesHaveABudget(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		var begun atomic.Int64
		_, p, _ := start(t, func(c *Config) {
			c.Secure = func(_ net.Conn, _ bool, begin func(bool) error) (Secured, time.Duration, error) {
				if err := begin(false); err != nil {
					return nil, 0, err
				}
				begun.Add(1)
				return nil, 0, errors.New("no certificate")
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
		most := int64((unknownBurst + flood/10) / firstPrice)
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
			c.Secure = func(net.Conn, bool, func(bool) error) (Secured, time.Duration, error) {
				return nil, 0, errors.New("no knock")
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
		if took := time.Since(began); took < (number/rejectedPerPause-2)*acceptPause {
			t.Errorf("%d are rejected within %s", number, took)
		}
	})
}

// During a flood, the process still serves other hosts, and members at any address.
func TestAFloodDoesNotUseUpTheTimeOfOthers(t *testing.T) {
	const price = time.Millisecond
	now := time.Now()
	b := budget{price: price}
	served := 0
	for i := range 100_000 { // by 200 hosts in ten seconds
		now = now.Add(100 * time.Microsecond)
		host := fmt.Sprint(i % 200)
		if price, ok := b.begin(now, host, false); ok {
			served++
			b.failed(host, price, price)
		}
		if i < 10_000 || i%100 != 0 {
			continue
		}
		price, ok := b.begin(now, "newcomer", false)
		if !ok {
			t.Fatalf("a newcomer is rejected after %d handshakes", i)
		}
		b.succeeded("newcomer", price, price)
		if _, ok := b.begin(now, host, true); !ok {
			t.Fatalf("a member at the address of an attacker is rejected after %d handshakes", i)
		}
		b.succeeded(host, 0, price)
	}
	if most := int((10*time.Second/10 + unknownBurst) / price); served > most+1 {
		t.Errorf("%d handshakes were served, want at most %d", served, most)
	}
}

// The budget admits a thousand members that dial at once, even with expensive certificates. It also
// admits several new processes of one host.
func TestTheBudgetIsWideEnoughForAFleet(t *testing.T) {
	for _, c := range []struct {
		price  time.Duration
		member bool
		number int
	}{{20 * time.Millisecond, true, MaxPending}, {firstPrice, false, 100}} {
		b, now := budget{price: c.price}, time.Now()
		for i := range c.number {
			if _, ok := b.begin(now, "h", c.member); !ok {
				t.Fatalf("process %d is rejected: member %t", i, c.member)
			}
		}
	}
}

// A busy machine slows handshakes down, so the fastest one shows their real cost.
func TestThePriceIsThatOfTheFastestHandshake(t *testing.T) {
	b := budget{}
	for _, took := range []time.Duration{9 * time.Millisecond, 7 * time.Millisecond, 30 * time.Millisecond} {
		b.succeeded("h", 0, took)
	}
	if price, _ := b.begin(time.Now(), "h", false); price != 7*time.Millisecond {
		t.Errorf("price %s", price)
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

// An attacker replays many recorded knocks to a process that has not seen them.
func TestRepeatedMessagesKeepNoMemberOut(t *testing.T) {
	b, now := budget{price: firstPrice}, time.Now()
	for i := range 10_000 {
		now = now.Add(100 * time.Microsecond)
		if price, ok := b.begin(now, "attacker", true); ok {
			b.failed("attacker", price, firstPrice)
		}
		if i%100 != 99 {
			continue
		}
		if _, ok := b.begin(now, "member", true); !ok {
			t.Fatalf("a member is rejected after %d repeated messages of one attacker", i+1)
		}
		b.succeeded("member", 0, firstPrice)
		price, ok := b.begin(now, "newcomer", false)
		if !ok {
			t.Fatalf("a new process is rejected after %d repeated messages of one attacker", i+1)
		}
		b.succeeded("newcomer", price, firstPrice)
	}
}

// An attacker gets fewer handshakes if they are expensive, for example with a large certificate.
func TestExpensiveHandshakesAreChargedMore(t *testing.T) {
	b, began, spent := budget{price: firstPrice}, time.Now(), time.Duration(0)
	const flood, dear = 10 * time.Second, 5 * firstPrice
	for now := began; now.Sub(began) < flood; now = now.Add(time.Millisecond) {
		if price, ok := b.begin(now, "h", false); ok {
			b.failed("h", price, dear)
			spent += dear
		}
	}
	if most := flood/10 + unknownBurst; spent > most {
		t.Errorf("failed handshakes took %s in %s, want at most %s", spent, flood, most)
	}
}

// An attacker without a trusted certificate begins handshakes and then stalls. A member at the same
// address must still connect.
func TestHandshakesThatStallKeepNoMemberOut(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		_, p, _ := start(t, func(c *Config) {
			c.Secure = func(raw net.Conn, _ bool, begin func(bool) error) (Secured, time.Duration, error) {
				first := make([]byte, 1)
				if _, err := raw.Read(first); err != nil {
					return nil, 0, err
				}
				if err := begin(first[0] == 'm'); err != nil {
					return nil, 0, err
				}
				if first[0] == 'm' {
					return trusted{raw}, firstPrice, nil
				}
				_, err := raw.Read(first)
				return nil, 0, err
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

// An attacker begins many handshakes, and sends its costly certificates all at once.
func TestDebtOfOutsidersKeepsNoMemberOut(t *testing.T) {
	b, now, begun := budget{price: firstPrice}, time.Now(), 0
	for range 2500 {
		now = now.Add(time.Millisecond)
		if _, ok := b.begin(now, "outsider", false); ok {
			begun++
		}
	}
	for range begun {
		b.failed("outsider", firstPrice, 7*firstPrice)
	}
	if _, ok := b.begin(now, "outsider", false); ok {
		t.Error("the outsider is served")
	}
	if _, ok := b.begin(now, "member", true); !ok {
		t.Error("a member is rejected")
	}
}

// An attacker lets many expensive handshakes fail together. The debt affects only its own host.
func TestDebtKeepsOnlyFailingHostsOut(t *testing.T) {
	for _, knocks := range []bool{false, true} {
		b, now := budget{price: firstPrice}, time.Now()
		var prices []time.Duration
		for range 2500 {
			now = now.Add(time.Millisecond)
			if price, ok := b.begin(now, "outsider", knocks); ok {
				prices = append(prices, price)
			}
		}
		for _, price := range prices {
			b.failed("outsider", price, 10*firstPrice)
		}
		b.failed("member", 0, firstPrice) // members cancel a dial now and then
		if _, ok := b.begin(now, "member", true); !ok {
			t.Errorf("knocks %t: a member is rejected", knocks)
		}
		if _, ok := b.begin(now.Add(100*time.Millisecond), "newcomer", false); !ok {
			t.Errorf("knocks %t: a new process is rejected after the flood", knocks)
		}
		if _, ok := b.begin(now.Add(time.Second), "outsider", knocks); ok {
			t.Errorf("knocks %t: the outsider is served before it has paid", knocks)
		}
		if _, ok := b.begin(now.Add(2*time.Second), "outsider", true); !ok { // as SECURITY.md says
			t.Errorf("knocks %t: a member at the outsider's address is rejected after 2 s", knocks)
		}
		if _, ok := b.begin(now.Add(3*time.Second), "outsider", knocks); !ok {
			t.Errorf("knocks %t: a process at the outsider's address is rejected after the flood", knocks)
		}
	}
}

// An attacker changes its address before it counts as failing, and sends costly certificates in
// waves.
func TestManyHostsShareOneBudget(t *testing.T) {
	const flood, cost = 2 * time.Minute, 10 * firstPrice
	b, began := budget{price: firstPrice}, time.Now()
	var spent time.Duration
	for now, host := began, 0; now.Sub(began) < flood; now = now.Add(time.Second) {
		prices := map[string]time.Duration{}
		for ; ; host++ {
			price, ok := b.begin(now, fmt.Sprint(host), false)
			if !ok {
				break
			}
			prices[fmt.Sprint(host)] = price
		}
		for host, price := range prices {
			b.failed(host, price, cost)
			spent += cost
		}
	}
	if spent > flood/5 {
		t.Errorf("failed handshakes took %s in %s", spent, flood)
	}
}

// The process is paused during its first handshake. That price must not exceed the whole budget.
func TestASlowFirstHandshakeKeepsNoHostOut(t *testing.T) {
	var b budget
	b.succeeded("first", 0, time.Second)
	for i := range 3 {
		if _, ok := b.begin(time.Now(), "second", false); !ok {
			t.Fatalf("handshake %d is rejected", i)
		}
	}
}
