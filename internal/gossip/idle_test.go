package gossip

import (
	"bytes"
	"context"
	"net"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/gossip/filter"
	"github.com/godistlock/distlock/internal/sim/virtualtime"
	"github.com/godistlock/distlock/internal/wire"
)

// The sleep depends on how memberlist computes the room in a packet.
func TestVirtualGossipSleepsOnlyWhileIdle(t *testing.T) {
	sleeping := func() int {
		synctest.Wait()
		stacks := make([]byte, 1<<24)
		return bytes.Count(stacks[:runtime.Stack(stacks, true)], []byte("(*Gossip).GetBroadcasts("))
	}
	for name, keys := range map[string][][]byte{"plain": nil, "encrypted": {key('k')}} {
		t.Run(name, func(t *testing.T) {
			virtualtime.Test(t, func(t *testing.T) {
				w, _ := newKeyed(t, keys, keys, keys)
				defer w.end()
				w.after(2*time.Second, states(3, nil), count(3)...)
				time.Sleep(10 * time.Second)
				// An exchange of lists counts as activity, so not every look finds all of them asleep.
				most := 0
				for range 10 {
					time.Sleep(probeInterval + gossipInterval)
					most = max(most, sleeping())
				}
				if most != 3 {
					t.Errorf("at most %d of 3 idle processes sleep", most)
				}
				changed := w.procs[2].members.selfMeta()
				changed.Term++
				w.procs[2].Update(changed)
				time.Sleep(2 * gossipInterval)
				if n := sleeping(); n != 0 {
					t.Errorf("%d processes sleep although the metadata has changed", n)
				}
			})
		})
	}
}

func TestVirtualIdleClientProbesLessOften(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		w := newWorld(t, 2)
		cluster := wire.NewUUID()
		defer w.end()
		w.startIn(cluster, 0, nil)
		client := w.startIn(cluster, 1, nil)
		time.Sleep(10 * time.Second)
		var probes atomic.Int64
		w.net.TapPackets(func(from, _ *net.UDPAddr, data []byte) {
			if _, isProbe := filter.PingSeq(client.tr.filter.Plaintext(data)); isProbe && from.IP.String() == w.ip(1) {
				probes.Add(1)
			}
		})
		time.Sleep(time.Minute)
		// memberlist skips some probes if its list is so short.
		if got, most := probes.Load(), int64(time.Minute/clientProbeInterval); got < most/2 || got > most {
			t.Errorf("%d probes in a minute, want nearly %d", got, most)
		}
		w.crash(0)
		time.Sleep(2 * base.GossipDelay)
		if got := see(client.Gossip); got != "p0 failed, p1 alive" {
			t.Errorf("the client lists %s", got)
		}
	})
}

// Only the sleeping goroutine sends the notice, and a Leave that times out never sends it.
func TestVirtualLeaveEndsTheSleep(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		const n, leavers = 24, 8
		w := newWorld(t, n)
		cluster := wire.NewUUID()
		defer w.end()
		for i := range n {
			w.startIn(cluster, i, nil)
		}
		for i := n - leavers; i < n; i++ {
			time.Sleep(10*time.Second + gossipInterval)
			began := time.Now()
			if err := w.procs[i].Leave(probeInterval); err != nil {
				t.Errorf("p%d after %s: %v", i, time.Since(began), err)
			}
			w.close(i)
		}
	})
}

// Without UDP, a probe that finds its stream closed costs two handshakes.
func TestVirtualIdleClientKeepsItsPacketStreams(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		const n, servers = 32, 5
		w := newWorld(t, n)
		cluster := wire.NewUUID()
		defer w.end()
		var dials atomic.Int64
		for i := range n {
			host := w.net.Host(w.ip(i))
			listener, _, err := host.Listen(":7951")
			if err != nil {
				t.Fatal(err)
			}
			dial := func(ctx context.Context, addr string) (net.Conn, error) {
				if i >= servers {
					dials.Add(1)
				}
				return host.Dial(ctx, strings.Replace(addr, ":7950", ":7951", 1))
			}
			w.change = func(c *Config) {
				c.Self.Cluster = cluster
				c.Self.Open = true
				c.Self.Voter = i < servers
				c.Packets, c.PacketStreams = nil, PacketStreams{Local: c.Packets.LocalAddr(), Dial: dial, Accept: accept(listener)}
			}
			w.startWith(i, 2, w.seeds[:1])
			time.Sleep(gossipInterval)
		}
		time.Sleep(time.Minute)
		dials.Store(0)
		time.Sleep(time.Minute)
		if each := float64(dials.Load()) / (n - servers); each > 3 {
			t.Errorf("each idle client opens %.1f streams in a minute", each)
		}
	})
}
