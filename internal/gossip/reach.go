package gossip

import (
	"sync/atomic"
	"time"
)

// This file derives network diagnostics for operators from probe results. They don't affect the
// library's behavior.

// probeCounts counts the outcomes of this process's direct probes.
type probeCounts struct{ answered, missed atomic.Int64 }

// Unreached reports whether this process can reach its peers but has never received a probe ack.
// Peers send acks to the advertised address, so either that address is wrong or UDP is blocked.
func (g *Gossip) Unreached() bool {
	// Require several missed probes, because the first few may target processes that just died.
	const enoughProbes = 3
	probes := &g.members.probes
	return g.Exchanged() && probes.answered.Load() == 0 && probes.missed.Load() >= enoughProbes
}

// UDPBlocked reports whether probes keep failing over UDP while they work over TCP.
func (g *Gossip) UDPBlocked() bool {
	w := g.mlLog
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.failures >= udpFailures && time.Since(w.failedAt) <= udpFailureGap
}
