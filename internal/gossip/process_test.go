package gossip

import (
	"context"
	"errors"
	"fmt"
	"net"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/wire"
)

// pair starts two processes that have found each other.
func pair(t *testing.T, l *lan) (a, b *Gossip, ha, hb *host) {
	t.Helper()
	ha, hb = l.newHost(), l.newHost()
	t.Cleanup(ha.close)
	a = start(t, config(ha, "a", hb.addr))
	b = start(t, config(hb, "b", ha.addr))
	untilSees(t, a, "a alive, b alive")
	untilSees(t, b, "a alive, b alive")
	return a, b, ha, hb
}

func TestStoppedProcessFailsAndItsSuccessorHidesIt(t *testing.T) {
	onLAN(t, func(t *testing.T, l *lan) {
		a, b, ha, hb := pair(t, l)
		_ = b.Close()
		suspected := false
		until(t, a, "b has failed", func() bool {
			suspected = suspected || strings.Contains(see(a), "b suspect")
			return see(a) == "a alive, b failed"
		})
		if !suspected {
			t.Error("the process was never suspected")
		}
		hb.close()
		hb = l.newHost()
		t.Cleanup(hb.close)
		start(t, config(hb, "b", ha.addr))
		untilSees(t, a, "a alive, b alive")
	})
}

// A process that restarts immediately on its old port is a new member. It is found at once, and its
// earlier instance fails.
func TestRestartOnTheSamePortIsANewInstance(t *testing.T) {
	onLAN(t, func(t *testing.T, l *lan) {
		a, b, ha, hb := pair(t, l)
		_ = b.Close()
		hb.close()
		hb = l.listen(hb.addr)
		cfg := config(hb, "b", ha.addr)
		t.Cleanup(hb.close)
		start(t, cfg)
		finds := func() (alive, other int) {
			for _, m := range a.Members() {
				if m.Name == "b" && m.Instance == cfg.Self.Instance && m.State == Alive {
					alive++
				} else if m.Name == "b" {
					other++
				}
			}
			return alive, other
		}
		began := time.Now()
		until(t, a, "the new b", func() bool { alive, _ := finds(); return alive == 1 })
		t.Logf("the new b was found after %s", time.Since(began))
		until(t, a, "the old b is gone", func() bool { _, other := finds(); return other == 0 })
	})
}

func TestLeavingProcessIsListedAsLeft(t *testing.T) {
	onLAN(t, func(t *testing.T, l *lan) {
		a, b, _, hb := pair(t, l)
		t.Cleanup(hb.close)
		if err := b.Leave(5 * time.Second); err != nil {
			t.Fatal(err)
		}
		untilSees(t, a, "a alive, b left")
		b.Update(Meta{Term: 1}) // harmless after Leave
		if err := b.Leave(time.Second); err != nil {
			t.Errorf("leaving twice: %v", err)
		}
		_ = b.Close()
		if err := b.Leave(time.Second); err != nil {
			t.Errorf("leaving after Close: %v", err)
		}
	})
}

func TestUpdatesSpread(t *testing.T) {
	onLAN(t, func(t *testing.T, l *lan) {
		a, b, _, hb := pair(t, l)
		t.Cleanup(hb.close)
		m := a.Members()[0].Meta
		for i := range 1000 {
			m.Term = uint64(i + 1)
			m.Leader = true
			a.Update(m)
		}
		m.Name, m.Instance = "another", wire.NewUUID() // Update must ignore these fields
		a.Update(m)
		until(t, b, "the last update", func() bool {
			got := b.Members()[0]
			return got.Name == "a" && got.Term == 1000 && got.Leader
		})
		if a.Members()[0].Term != 1000 {
			t.Error("process a does not list its own metadata")
		}
	})
}

// Even if all of memberlist's packets for a change are lost, the change arrives long before the
// next full exchange.
func TestChangesAreRepeated(t *testing.T) {
	onLAN(t, func(t *testing.T, l *lan) {
		ha, hb := l.newHost(), l.newHost()
		t.Cleanup(ha.close)
		t.Cleanup(hb.close)
		ca := config(ha, "a", hb.addr)
		mute := &mutedPackets{PacketConn: ca.Packets}
		ca.Packets = mute
		a, b := start(t, ca), start(t, config(hb, "b", ha.addr))
		untilSees(t, a, "a alive, b alive")
		untilSees(t, b, "a alive, b alive")
		m := a.Members()[0].Meta
		m.Term = 7
		mute.left.Store(1000)
		a.Update(m)
		until(t, a, "it has been sent as often as it is sent", func() bool { return mute.left.Load() <= 1000-8 })
		mute.left.Store(0)
		began := time.Now()
		until(t, b, "the change", func() bool { return b.Members()[0].Term == 7 })
		if took := time.Since(began); took > 8*time.Second {
			t.Errorf("heard after %v", took)
		}
	})
}

// mutedPackets drops outgoing packets while left is positive.
type mutedPackets struct {
	net.PacketConn
	left atomic.Int64
}

func (p *mutedPackets) WriteTo(b []byte, to net.Addr) (int, error) {
	if p.left.Load() > 0 && p.left.Add(-1) >= 0 {
		return len(b), nil
	}
	return p.PacketConn.WriteTo(b, to)
}

func TestGroupsDoNotMix(t *testing.T) {
	onLAN(t, func(t *testing.T, l *lan) {
		ha, hb := l.newHost(), l.newHost()
		t.Cleanup(ha.close)
		t.Cleanup(hb.close)
		tried := make(chan struct{}, 1)
		ca, cb := config(ha, "a"), config(hb, "b", ha.addr)
		cb.Group = "other"
		cb.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
			base.Wake(tried)
			return hb.dial(ctx, addr)
		}
		a, b := start(t, ca), start(t, cb)
		for range 3 { // the third attempt comes after the first has ended
			<-tried
		}
		if see(a) != "a alive" || see(b) != "b alive" {
			t.Errorf("a sees %s, b sees %s", see(a), see(b))
		}
		if b.Exchanged() {
			t.Error("the refusal of another group counts as an exchange")
		}
	})
}

// Hazard 24, between processes.
func TestTwoOpenClustersNeverMerge(t *testing.T) {
	onLAN(t, func(t *testing.T, l *lan) {
		ha, hb, hc := l.newHost(), l.newHost(), l.newHost()
		for _, h := range []*host{ha, hb, hc} {
			t.Cleanup(h.close)
		}
		ca, cb, cc := config(ha, "a"), config(hb, "b", ha.addr), config(hc, "c", ha.addr, hb.addr)
		ca.Self.Cluster, ca.Self.Open = wire.NewUUID(), true
		cb.Self.Cluster, cb.Self.Open = wire.NewUUID(), true
		cc.Self.Cluster = wire.NewUUID() // not open: it must hear of both
		a, b, c := start(t, ca), start(t, cb), start(t, cc)
		untilSees(t, c, "a alive, b alive, c alive")
		untilSees(t, a, "a alive, c alive")
		untilSees(t, b, "b alive, c alive")
		until(t, a, "a's foreign member", func() bool { return names(a.ForeignMembers()) == "b alive" })
		until(t, b, "b's foreign member", func() bool { return names(b.ForeignMembers()) == "a alive" })
		if len(c.ForeignMembers()) != 0 {
			t.Errorf("c reports %s as foreign", names(c.ForeignMembers()))
		}
	})
}

// A seed that accepts connections and never replies does not delay other seeds.
func TestSilentSeedDoesNotDelayOtherSeeds(t *testing.T) {
	onLAN(t, func(t *testing.T, l *lan) {
		silent := l.newHost() // accepts streams but never serves them
		t.Cleanup(silent.close)
		ha, hb := l.newHost(), l.newHost()
		t.Cleanup(ha.close)
		t.Cleanup(hb.close)
		gone := l.newHost()
		gone.close()
		a := start(t, config(ha, "a"))
		cb := config(hb, "b", silent.addr, gone.addr, hb.addr, ha.addr)
		cb.Seeds = func(context.Context) ([]string, error) {
			return []string{silent.addr, gone.addr, hb.addr, ha.addr}, errors.New("shop.internal doesn't resolve")
		}
		began := time.Now()
		b := start(t, cb)
		untilSees(t, b, "a alive, b alive")
		if took := time.Since(began); took >= streamTimeout {
			t.Errorf("the wait took %s, as long as the timeout for the silent peer", took)
		}
		untilSees(t, a, "a alive, b alive")
	})
}

// Hazard 23: memberlist removes dead nodes, so the seeds are joined again from time to time.
func TestSeedsAreAskedAgain(t *testing.T) {
	onLAN(t, func(t *testing.T, l *lan) {
		ha := l.newHost()
		t.Cleanup(ha.close)
		late := l.newHost()
		addr := late.addr
		late.close()
		var asked atomic.Int32
		ca := config(ha, "a")
		ca.Seeds = func(context.Context) ([]string, error) {
			asked.Add(1)
			return []string{addr}, nil
		}
		a := start(t, ca)
		until(t, a, "several rounds", func() bool { return asked.Load() > 3 })
		hb := l.listen(addr)
		t.Cleanup(hb.close)
		start(t, config(hb, "b")) // b has no seeds, so a must find it
		untilSees(t, a, "a alive, b alive")
	})
}

func TestStartSaysWhatIsWrong(t *testing.T) {
	h := loopbackHost(t)
	t.Cleanup(h.close)
	for want, spoil := range map[string]func(*Config){
		"no peer can reach": func(c *Config) { c.Advertise = "0.0.0.0:80" },
		"127.0.0.1:0":       func(c *Config) { c.Advertise = "127.0.0.1:0" },
		"not an IP:port":    func(c *Config) { c.Self.Addr = "shop:7950" },
		"group":             func(c *Config) { c.Group = strings.Repeat("g", wire.MaxGroup+1) },
		"must be set":       func(c *Config) { c.Dial = nil },
	} {
		c := config(h, "a")
		spoil(&c)
		g, err := Start(c)
		if err == nil {
			_ = g.Close()
		}
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("error %v doesn't say %q", err, want)
		}
	}
}

// Close leaves no goroutine, even during a probe of a dead peer. The tests in virtual time show
// that the goroutines end at once, because synctest fails if one remains.
func TestCloseLeavesNoGoroutine(t *testing.T) {
	mine := func() string {
		buf := make([]byte, 1<<20)
		var all []string
		for stack := range strings.SplitSeq(string(buf[:runtime.Stack(buf, true)]), "\n\n") {
			if strings.Contains(stack, "memberlist") && !strings.Contains(stack, "testing.tRunner") {
				all = append(all, stack)
			}
		}
		return strings.Join(all, "\n\n")
	}
	ha, hb := loopbackHost(t), loopbackHost(t)
	t.Cleanup(ha.close)
	a := start(t, config(ha, "a", hb.addr))
	b := start(t, config(hb, "b", ha.addr))
	untilSees(t, a, "a alive, b alive")
	_ = b.Close()
	until(t, a, "a probe that nobody answers", func() bool { return strings.Contains(mine(), "probeNode") })
	_ = a.Close()
	_ = a.Close()
	began := time.Now()
	for mine() != "" { // the goroutines only need to be scheduled to end
		if time.Since(began) > time.Minute {
			t.Fatalf("still running after %s:\n%s", time.Since(began), mine())
		}
		time.Sleep(time.Millisecond)
	}
	hb.close()
}

func TestManyProcessesConverge(t *testing.T) {
	onLAN(t, func(t *testing.T, l *lan) {
		const n = 12
		hosts := make([]*host, n)
		for i := range hosts {
			hosts[i] = l.newHost()
			t.Cleanup(hosts[i].close)
		}
		began := time.Now()
		all := make([]*Gossip, n)
		for i, h := range hosts {
			cfg := config(h, fmt.Sprintf("p%02d", i), hosts[0].addr)
			cfg.Self.Expect = n
			all[i] = start(t, cfg)
		}
		for _, g := range all {
			until(t, g, "everybody", func() bool { return strings.Count(see(g), "alive") == n })
		}
		t.Logf("%d processes with one seed saw each other after %s", n, time.Since(began))
	})
}
