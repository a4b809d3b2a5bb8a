package simulation_test

import (
	"bytes"
	"context"
	"net"
	"runtime/debug"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/harness/fatalpanics"
	"github.com/godistlock/distlock/internal/harness/testhook"
	"github.com/godistlock/distlock/internal/transport/mux"
)

// Two of five voters are partitioned, and one of them panics when it probes the other three. A
// probe without a result does not prove that a voter is gone, so the second one keeps its cluster.
func TestVirtualPanickedProbesEndNoCluster(t *testing.T) {
	virtual(t, 1, func(w *world) {
		w.add(5, func(m *member) { m.cfg.Voters = 5 })
		fragile, bystander, holder := w.members[0], w.members[1], w.members[2]
		for _, m := range w.members[1:] {
			m.begin()
		}
		network := &fragileProbes{Network: fragile.newInstance(), addrs: w.peers[2:]}
		c, err := testhook.Join(w.until(time.Minute), fragile.cfg, testhook.Environment{Network: network, Clock: fragile.clock, Hooks: fragile.hooks})
		if err != nil {
			w.fatalf("join: %v", err)
		}
		defer c.Close()
		w.within(time.Minute, "all vote", func() bool { return w.voterCount() == 4 })
		time.Sleep(5 * time.Second)
		cluster := w.clusterID()
		w.net.Partition([]string{fragile.ip, bystander.ip})
		time.Sleep(20 * time.Second)
		held := holder.lock("k")

		network.armed.Store(true)
		w.within(time.Minute, "the process stops", func() bool { return c.Err() != nil })
		if testhook.Inspect(bystander.cluster()).Node.EndedClusters.Has(cluster) {
			w.errorf("%s has given up a cluster whose majority runs", bystander.cfg.Name)
		}

		// The process restarts, and one more starts. Without the bystander they are fewer than Expect.
		w.add(1, func(m *member) { m.cfg.Voters = 5 })
		w.net.HealAll()
		w.net.Partition([]string{fragile.ip, bystander.ip, w.members[5].ip})
		fragile.begin()
		w.members[5].begin()
		if _, err := bystander.cluster().Lock(w.until(30*time.Second), "k"); err == nil && held.Err() == nil {
			w.errorf("the key has two holders")
		}
		w.unlock(held)
	})
}

// fragileProbes is a network that panics, once it is armed, when one of addrs is probed.
type fragileProbes struct {
	mux.Network
	addrs []string
	armed atomic.Bool
}

func (n *fragileProbes) Dial(ctx context.Context, addr string) (net.Conn, error) {
	if n.armed.Load() && slices.Contains(n.addrs, addr) && bytes.Contains(debug.Stack(), []byte(".(*Prober).probe(")) {
		panic(fatalpanics.Planted("planted panic"))
	}
	return n.Network.Dial(ctx, addr)
}
