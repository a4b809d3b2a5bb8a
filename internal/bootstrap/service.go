package bootstrap

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/bootstrap/rules"
	"github.com/godistlock/distlock/internal/bootstrap/witness"
	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/transport/discovery"
	"github.com/godistlock/distlock/internal/wire"
)

// Another service may have the same Group and secret, and may be assigned an address that ours once
// used. Before this process gossips with a peer, merges with its cluster or joins it, it must
// therefore know that both belong to the same service. This file gathers the evidence.
// rules/service.go makes and explains the decisions.

var errUnknownService = errors.New("the process at this address is neither listed nor known")

// CheckGossipPartner returns an error if this process must not sync gossip state with p, the
// process that responded at addr. Gossip must have started.
func (dr *Driver) CheckGossipPartner(addr string, p wire.Welcome) error {
	inOwnCluster := !p.Cluster.IsZero() && p.Cluster == dr.identity.ClusterID()
	if inOwnCluster {
		return nil // fast path: avoid scanning the member list
	}
	if relation := dr.recognize(addr, p); relation != rules.SameService {
		return errUnknownService
	}
	listing, listedAt := dr.peers.Listing()
	isListed := time.Since(listedAt) < rules.EvidenceTTL && slices.Contains(listing.Addrs, addr)
	if isListed && !p.Cluster.IsZero() && dr.identity.IDs().Open {
		dr.foreignPeers.report(foreignPeerAt(addr, p, listing))
	}
	return nil
}

// mayFollow reports whether this process, having lost its leader, may join the given member's
// cluster. A process with neither a seed list nor a witness can't tell services apart, so it
// accepts any cluster.
func (dr *Driver) mayFollow(m gossip.Member) bool {
	r := dr.gatherResponder(m.Addr, wire.Welcome{Cluster: m.Cluster, Server: m.Server, Instance: m.Instance, Name: m.Name})
	r.Listed = r.Listed || dr.foreignPeers.evidenceFor(m.Cluster) != rules.Unlisted
	return r.Relation() == rules.SameService || dr.cfg.NoSeeds && !r.HasWitness
}

// recognize determines whether p, the process that responded at addr, belongs to our service. If
// the address now belongs to an unrelated cluster, this process stops dialing it. Every handshake
// would report that cluster's locks as held, and so extend a new cluster's grace period.
func (dr *Driver) recognize(addr string, p wire.Welcome) rules.Relation {
	r := dr.gatherResponder(addr, p)
	relation := r.Relation()
	if relation != rules.OtherService || !r.HasCluster {
		return relation
	}
	isNews := dr.peers.MarkReassigned(addr)
	if isNews {
		dr.cfg.Logger.Warn("another cluster with this Group has the address of an earlier member: it is not listed, so this process ignores it; "+
			"give each service its own Group and Secret", "member", p.Name, "addr", addr)
	}
	return relation
}

// recognizeAll calls recognize for each process that identified itself in answers.
func (dr *Driver) recognizeAll(answers []rules.ProbeResult) rules.Relations {
	relations := make(rules.Relations)
	for _, a := range answers {
		if a.Identified() {
			relations[a.Addr] = dr.recognize(a.Addr, a.Welcome)
		}
	}
	return relations
}

func (dr *Driver) gatherResponder(addr string, p wire.Welcome) rules.Responder {
	listing, listedAt := dr.peers.Listing()
	var record witness.Record
	seeksLeader := !dr.peers.EverConnected() || !dr.contact.LeaderLostAt().IsZero()
	if seeksLeader { // with a leader, our copy of the witness record may be days old, so ignore it
		record = dr.witness.LastSeen().Record
	}
	isCurrent := p.Cluster == dr.identity.ClusterID() || p.Cluster == record.OwningCluster()
	return rules.Responder{
		Listed:         slices.Contains(listing.Addrs, addr),
		KnownCluster:   !p.Cluster.IsZero() && (isCurrent || dr.ended.HasEnded(p.Cluster)),
		KnownProcess:   dr.peers.Remembers(p.Server) || hasInstance(dr.peers.Gossip.Members(), p.Instance),
		SeenAsForeign:  slices.ContainsFunc(dr.peers.Gossip.ForeignMembers(), func(m gossip.Member) bool { return m.Cluster == p.Cluster }),
		HasCluster:     !p.Cluster.IsZero(),
		RememberedName: dr.peers.RemembersPeer(wire.Peer{Name: p.Name, Addr: addr}),
		RecordedName:   slices.ContainsFunc(record.Servers, func(s witness.Server) bool { return s.Name == p.Name && s.Addr == addr }),
		HasWitness:     dr.cfg.Witness != nil,
		UnknownList:    !dr.cfg.NoSeeds && (listedAt.IsZero() || len(listing.Unknown) > 0),
		FixedList:      dr.cfg.NoSeeds || len(listing.Addrs) > 0 && len(listing.Fixed) == len(listing.Addrs),
	}
}

// ForeignPeers tracks the other clusters that have processes at seed addresses. Members can have
// different seed lists, so each reports its findings to the leader.
type ForeignPeers struct {
	env
	identity *Identity

	mu    sync.Mutex // guards found
	found rules.ForeignPeers
}

func (fp *ForeignPeers) note(found ...rules.ForeignPeer) {
	fp.mu.Lock()
	defer fp.mu.Unlock()
	fp.found.Observe(time.Now(), found...)
}

func (fp *ForeignPeers) evidenceFor(cluster wire.UUID) rules.ListingEvidence {
	fp.mu.Lock()
	defer fp.mu.Unlock()
	return fp.found.EvidenceFor(cluster, time.Now())
}

// addrsSince returns the addresses of the foreign peers that were found after the given time.
func (fp *ForeignPeers) addrsSince(since time.Time) []string {
	fp.mu.Lock()
	defer fp.mu.Unlock()
	return fp.found.AddrsSince(since)
}

// noteRoll records the members of other clusters that a leader's roll call found. It skips those
// that are now connected to this leader, because they must have joined our cluster since they
// responded.
func (fp *ForeignPeers) noteRoll(roll rules.Roll, connected map[wire.UUID]bool) {
	own := fp.identity.ClusterID()
	listing, _ := fp.peers.Listing()
	var found []rules.ForeignPeer
	for _, e := range roll.Entries {
		p := e.Answer.Process()
		if !p.Cluster.IsZero() && p.Cluster != own && !connected[p.Instance] {
			found = append(found, foreignPeerAt(e.Addr, p, listing))
		}
	}
	fp.note(found...)
}

func foreignPeerAt(addr string, p wire.Welcome, l discovery.Listing) rules.ForeignPeer {
	return rules.ForeignPeer{Cluster: p.Cluster, Instance: p.Instance, Addr: addr, Literal: l.Literal[addr], FromFailedLookup: l.FromFailedLookup[addr]}
}

// report records a member of another cluster that gossip found at a seed address, and forwards the
// sighting to the leader. It does not block.
func (fp *ForeignPeers) report(s rules.ForeignPeer) {
	fp.note(s)
	conn := fp.peers.LeaderConn()
	if conn == nil {
		return
	}
	fp.host.Go(func() { // exits when the call times out
		ctx, cancel := context.WithTimeout(fp.ctx, base.CallTimeout)
		defer cancel()
		// Ignore errors. Gossip's next dial triggers another report, and a leader that is too old to know
		// this RPC wouldn't use the report anyway.
		_, _ = conn.Call(ctx, wire.CallForeignPeer, encodeForeignPeer(s))
	})
}

// HandleForeignPeer handles wire.CallForeignPeer, a member's report of a foreign peer.
func (fp *ForeignPeers) HandleForeignPeer(body []byte) error {
	s, err := decodeForeignPeer(body)
	if err != nil {
		return err
	}
	fp.note(s)
	return nil
}

const foreignPeerFields = 5

func encodeForeignPeer(s rules.ForeignPeer) []byte {
	w := wire.NewWriter()
	w.Array(foreignPeerFields)
	w.UUID(s.Cluster)
	w.UUID(s.Instance)
	w.String(s.Addr)
	w.Bool(s.Literal)
	w.Bool(s.FromFailedLookup)
	return w.Bytes()
}

func decodeForeignPeer(body []byte) (rules.ForeignPeer, error) {
	r := wire.NewReader(body)
	f := r.Fields("stranger", foreignPeerFields)
	s := rules.ForeignPeer{Cluster: r.UUID(), Instance: r.UUID(), Addr: r.Text(wire.MaxAddr), Literal: r.Bool(), FromFailedLookup: r.Bool()}
	f.End()
	return s, r.End()
}

// withoutUnrecognized hides formed clusters from a newly started process until its seed list shows
// that they belong to the same service. awaitsList reports whether any were hidden. If so, the
// process must not bootstrap a cluster, because a hidden cluster may turn out to be the one that it
// should join.
func (dr *Driver) withoutUnrecognized(members []gossip.Member, roll rules.Roll) (_ []gossip.Member, awaitsList bool) {
	isNewcomer := dr.machine.Cluster().IsZero() && !dr.peers.EverConnected() && !dr.cfg.NoSeeds
	isOpen := func(m gossip.Member) bool { return m.Open && gossip.IsLive(m) }
	if !isNewcomer || !slices.ContainsFunc(members, isOpen) {
		return members, false
	}
	n := dr.gatherNewcomer(roll)
	unrecognized := make(map[wire.UUID]bool)
	for _, m := range members {
		if isOpen(m) && !n.MayJoin(m.Cluster) {
			unrecognized[m.Cluster] = true
		}
	}
	return slices.DeleteFunc(slices.Clone(members), func(m gossip.Member) bool { return unrecognized[m.Cluster] }), len(unrecognized) > 0
}

func (dr *Driver) gatherNewcomer(roll rules.Roll) rules.Newcomer {
	listed := slices.DeleteFunc(inFamily(dr.peers.ConfiguredAddresses(), dr.peers.Gossip.Advertised()), dr.isOwnAddr)
	// Joining needs no complete list. A name that is missing on purpose must not slow down a rollout.
	n := rules.Newcomer{
		Age: time.Since(dr.rollCall.began), Recorded: dr.witness.LastSeen().OwningCluster(), Listed: len(listed), Found: make(map[wire.UUID]int),
		TriedAll: roll.Fresh && !roll.IsPending() && !roll.Unresolved,
	}
	clusterAt := dr.peers.Gossip.ClustersByAddr()
	for _, e := range roll.Entries {
		if e.State == rules.Foreign {
			clusterAt[e.Addr] = e.Answer.Welcome.Cluster
		}
	}
	for _, addr := range listed {
		if cluster := clusterAt[addr]; !cluster.IsZero() && !dr.ended.HasEnded(cluster) {
			n.Found[cluster]++
		}
	}
	return n
}
