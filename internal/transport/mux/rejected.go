package mux

import (
	"cmp"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/godistlock/distlock/internal/wire"
)

// Limits on the number and age of recorded rejections.
const (
	maxRejectedPeers = 64              // applies to streams and gossip separately
	rejectedPeerTTL  = 5 * time.Minute // long enough for an operator to notice
)

// RejectedPeer is a process that can't connect to this one until an operator fixes the cause.
type RejectedPeer struct {
	Addr string // host:port if this process dialed or got a packet, otherwise only the host
	Name string // the name the peer claims; "" if unknown
	// Reason is "group", "cluster", "secret", "version" or "identity" for a mismatch of that kind, or
	// "noise" for malformed gossip.
	Reason   string
	Text     string // describes the problem
	Incoming bool   // the peer dialed this process, or sent it a packet
	Last     time.Time
}

// rejectedPeers records the latest rejection for each address and reason. A packet's source address
// can be spoofed, so gossip rejections are kept in a separate map, and never evict an existing
// entry.
type rejectedPeers struct {
	mu      sync.Mutex // guards the fields below
	streams map[rejectedKey]RejectedPeer
	gossip  map[rejectedKey]RejectedPeer
}

type rejectedKey struct{ addr, reason string }

// record records a rejected handshake, evicting the oldest one if the map is full.
func (s *rejectedPeers) record(x RejectedPeer) {
	s.mu.Lock()
	defer s.mu.Unlock()
	x.Last = time.Now()
	key := rejectedKey{x.Addr, x.Reason}
	if !hasCapacity(s.streams, key) {
		delete(s.streams, slices.MinFunc(slices.Collect(maps.Keys(s.streams)), func(a, b rejectedKey) int {
			return s.streams[a].Last.Compare(s.streams[b].Last)
		}))
	}
	s.streams[key] = x
}

// RecordRejectedGossip records that the gossip layer dropped input from addr. The reason and text
// become the fields of a RejectedPeer. Rejections with the same host and text share one entry, even
// if their ports differ.
func (m *Mux) RecordRejectedGossip(addr, reason, text string) {
	key := rejectedKey{addr, text}
	if host, _, err := net.SplitHostPort(addr); err == nil {
		key.addr = host
	}
	s := &m.rejectedPeers
	s.mu.Lock()
	defer s.mu.Unlock()
	if hasCapacity(s.gossip, key) {
		s.gossip[key] = RejectedPeer{Addr: addr, Reason: reason, Text: text, Incoming: true, Last: time.Now()}
	}
}

// hasCapacity reports whether the given map of rejections has room for an entry under key. It
// removes expired entries if necessary.
func hasCapacity(share map[rejectedKey]RejectedPeer, key rejectedKey) bool {
	if _, ok := share[key]; ok {
		return true
	}
	removeExpired(share)
	return len(share) < maxRejectedPeers
}

func removeExpired(share map[rejectedKey]RejectedPeer) {
	now := time.Now()
	maps.DeleteFunc(share, func(_ rejectedKey, x RejectedPeer) bool { return now.Sub(x.Last) >= rejectedPeerTTL })
}

// RejectedPeers returns the rejections within the last rejectedPeerTTL: handshakes in either
// direction first, then gossip. Each group is sorted by address.
func (m *Mux) RejectedPeers() (all []RejectedPeer) {
	s := &m.rejectedPeers
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, share := range []map[rejectedKey]RejectedPeer{s.streams, s.gossip} {
		removeExpired(share)
		for _, key := range slices.SortedFunc(maps.Keys(share), func(a, b rejectedKey) int {
			return cmp.Or(cmp.Compare(share[a].Addr, share[b].Addr), cmp.Compare(a.reason, b.reason))
		}) {
			all = append(all, share[key])
		}
	}
	return all
}

// isPermanent reports whether r means that the processes differ in configuration or cluster, so
// that a retry cannot help.
func isPermanent(r wire.Refusal) bool {
	switch r {
	case wire.RefusedVersion, wire.RefusedGroup, wire.RefusedCluster, wire.RefusedIdentity, wire.RefusedPlain, wire.RefusedTLS:
		return true
	}
	return false
}

// Advice for the operator, appended to warnings about rejected peers. Neither side of a rejection
// knows whose settings are wrong. We suggest fixing the process that isn't ready, because a ready
// process has already found its cluster.
const (
	credentialsAdvice = "if both processes belong to one service, correct the Secret or certificate of the one that is not ready; " +
		"otherwise separate them by correcting Peers or using a firewall"
	handshakeAdvice = "the handshake failed; if the address is one of your processes, look for overload or a wrong MTU; " +
		"otherwise keep that client, such as an HTTP probe, away from this port"
)

// refusalAdvice returns advice for the operator, to include in the warning about refusal r.
func refusalAdvice(r wire.Refusal) string {
	switch r {
	case wire.RefusedVersion:
		return "run compatible releases of distlock in all processes"
	case wire.RefusedGroup:
		return "if both processes belong to one service, correct the Group of the one that is not ready; otherwise correct Peers"
	}
	return credentialsAdvice
}

// needsWarning reports whether to log a warning for r, a refusal that retrying can't fix. We don't
// warn about a cluster mismatch, because two clusters can briefly coexist during a normal startup
// and then merge automatically. If the mismatch causes any harm, the clusters' leaders and the
// gossip layer log it.
func needsWarning(r wire.Refusal) bool { return r != wire.RefusedCluster }

// refusedBy records and logs that the process at addr refused our stream, unless the refusal is
// temporary.
func (m *Mux) refusedBy(addr string, a wire.Welcome, err error) {
	if !isPermanent(a.Refusal) || m.ctx.Err() != nil {
		return
	}
	reason := refusalName(a.Refusal)
	m.rejectedPeers.record(RejectedPeer{Addr: addr, Name: a.Name, Reason: reason, Text: err.Error()})
	// Warnings about incoming streams share this rate limit, so that a mismatch isn't logged once for
	// each direction.
	if needsWarning(a.Refusal) && m.shouldLog(hostIn(addr), reason) {
		m.log.Warn("peer rejected this process: "+refusalAdvice(a.Refusal), "addr", addr, "member", a.Name, "reason", reason, "error", err)
	}
}

// recordRejection records and logs an authentication failure on a dialed stream.
func (m *Mux) recordRejection(err *RejectedPeerError) {
	if m.ctx.Err() != nil {
		return
	}
	m.rejectedPeers.record(RejectedPeer{Addr: err.Addr, Name: err.Name, Reason: err.Reason, Text: err.Err.Error()})
	if m.shouldLog(hostIn(err.Addr), err.Reason) {
		m.log.Warn("peer rejected: "+credentialsAdvice, "addr", err.Addr, "member", err.Name, "reason", err.Reason, "error", err.Err)
	}
}

// RejectVersion records and logs that the peer runs an incompatible release. The handshake doesn't
// show that, so package rpc reports it.
func (c *Conn) RejectVersion(err error) {
	x := RejectedPeer{Addr: c.RemoteAddr().String(), Name: c.welcome.Name, Reason: refusalName(wire.RefusedVersion), Text: err.Error()}
	if c.incoming {
		x.Addr, x.Name, x.Incoming = c.host, c.hello.Name, true
	}
	c.mux.rejectedPeers.record(x)
	if c.mux.shouldLog(hostIn(x.Addr), x.Reason) {
		c.mux.log.Warn("peer rejected: "+refusalAdvice(wire.RefusedVersion), "addr", x.Addr, "member", x.Name, "reason", x.Reason, "error", err)
	}
}

// Describe returns x.Text, prefixed with the peer's address unless the text already starts with
// that address.
func (x RejectedPeer) Describe() string {
	if strings.HasPrefix(x.Text, x.Addr) {
		return x.Text
	}
	return x.Addr + " was rejected: " + x.Text
}
