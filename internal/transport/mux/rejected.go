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

// Limits on the number and the age of recorded rejections.
const (
	maxRejectedPeers = 64              // for streams, and as many for gossip
	rejectedPeerTTL  = 5 * time.Minute // long enough for an operator to find it
)

// RejectedPeer is a process that cannot connect with this one until an operator fixes the cause.
type RejectedPeer struct {
	Addr     string // host:port if this process dialed or got a packet, otherwise only the host
	Name     string // the name that the peer declares; "" if unknown
	Reason   string // group, cluster, secret, version, identity or noise
	Text     string // describes the problem
	Incoming bool   // the peer dialed this process, or sent it a packet
	Last     time.Time
}

// rejectedPeers records the latest rejection for each address and reason. A sender can forge the
// source address of a packet. So gossip has its own share of the table, and never evicts an entry.
type rejectedPeers struct {
	mu      sync.Mutex // guards the fields below
	streams map[rejectedKey]RejectedPeer
	gossip  map[rejectedKey]RejectedPeer
}

type rejectedKey struct{ addr, reason string }

// note records a rejected handshake. At the limit it evicts the oldest one.
func (s *rejectedPeers) note(x RejectedPeer) {
	s.mu.Lock()
	defer s.mu.Unlock()
	x.Last = time.Now()
	key := rejectedKey{x.Addr, x.Reason}
	if !hasRoom(s.streams, key) {
		delete(s.streams, slices.MinFunc(slices.Collect(maps.Keys(s.streams)), func(a, b rejectedKey) int {
			return s.streams[a].Last.Compare(s.streams[b].Last)
		}))
	}
	s.streams[key] = x
}

// NoteRejectedGossip records that gossip has dropped input from addr. reason is one word, and text
// describes the problem. All ports of a host share one entry.
func (m *Mux) NoteRejectedGossip(addr, reason, text string) {
	key := rejectedKey{addr, text}
	if host, _, err := net.SplitHostPort(addr); err == nil {
		key.addr = host
	}
	s := &m.rejectedPeers
	s.mu.Lock()
	defer s.mu.Unlock()
	if hasRoom(s.gossip, key) {
		s.gossip[key] = RejectedPeer{Addr: addr, Reason: reason, Text: text, Incoming: true, Last: time.Now()}
	}
}

// hasRoom reports whether share can take an entry for key, if necessary in place of an expired one.
func hasRoom(share map[rejectedKey]RejectedPeer, key rejectedKey) bool {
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

// RejectedPeers lists the rejections of the last minutes: first the handshakes in both directions,
// and then gossip. Each part is sorted by address.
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

// Both sides log a rejection, and neither knows whose settings are the right ones. So the advice
// points to the process that is not ready, because the other one has found its cluster.
const (
	credentialsAdvice = "if both processes belong to one service, correct the Secret or certificate of the one that is not ready; " +
		"otherwise separate them by correcting Peers or using a firewall"
	handshakeAdvice = "the handshake failed; if the address is one of your processes, look for overload or a wrong MTU; " +
		"otherwise keep that client, such as an HTTP probe, away from this port"
)

// refusalAdvice says what an operator can do about the refusal r, which needs a warning.
func refusalAdvice(r wire.Refusal) string {
	switch r {
	case wire.RefusedVersion:
		return "run compatible releases of distlock in all processes"
	case wire.RefusedGroup:
		return "if both processes belong to one service, correct the Group of the one that is not ready; otherwise correct Peers"
	}
	return credentialsAdvice
}

// needsWarning reports whether the log warns of the permanent refusal r. Two clusters also meet in
// a normal start, and then merge by themselves. Their leaders and gossip log any harm.
func needsWarning(r wire.Refusal) bool { return r != wire.RefusedCluster }

// refusedBy records and logs a permanent refusal by the process at addr.
func (m *Mux) refusedBy(addr string, a wire.Welcome, err error) {
	if !isPermanent(a.Refusal) || m.ctx.Err() != nil {
		return
	}
	reason := refusalName(a.Refusal)
	m.rejectedPeers.note(RejectedPeer{Addr: addr, Name: a.Name, Reason: reason, Text: err.Error()})
	// This line shares its limit with the "peer rejected" line.
	if needsWarning(a.Refusal) && m.logDue(hostIn(addr), reason) {
		m.log.Warn("peer rejected this process: "+refusalAdvice(a.Refusal), "addr", addr, "member", a.Name, "reason", reason, "error", err)
	}
}

// noteRejection records and logs a failed authentication on a dialed stream.
func (m *Mux) noteRejection(err *RejectedPeerError) {
	if m.ctx.Err() != nil {
		return
	}
	m.rejectedPeers.note(RejectedPeer{Addr: err.Addr, Name: err.Name, Reason: err.Reason, Text: err.Err.Error()})
	if m.logDue(hostIn(err.Addr), err.Reason) {
		m.log.Warn("peer rejected: "+credentialsAdvice, "addr", err.Addr, "member", err.Name, "reason", err.Reason, "error", err.Err)
	}
}

// Describe returns Text with the address of the peer.
func (x RejectedPeer) Describe() string {
	if strings.HasPrefix(x.Text, x.Addr) {
		return x.Text
	}
	return x.Addr + " was rejected: " + x.Text
}
