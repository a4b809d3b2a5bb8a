package gossip

import (
	"sync/atomic"
	"time"
)

// This file tells an operator what the probes show about the network. No decision reads it.

// probeCounts counts the direct probes of this process.
type probeCounts struct{ answered, missed atomic.Int64 }

// Unreached reports whether this process reaches others, but has never got a packet in reply. They
// send it to the address that this process announces. So that address is wrong, or UDP is blocked.
func (g *Gossip) Unreached() bool {
	const enoughProbes = 3 // the first ones may go to processes that have just died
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
