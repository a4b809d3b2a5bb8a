package bootstrap

import (
	"errors"
	"slices"
	"time"

	"github.com/godistlock/distlock/internal/bootstrap/rules"
	"github.com/godistlock/distlock/internal/bootstrap/witness"
	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/wire"
)

// This file gathers what is known of the process at an address. rules/occupant.go judges it.

var errNotRelated = errors.New("the process at this address is neither listed nor known")

// CheckGossipPartner returns an error if this process must not exchange members with p, which has
// answered at addr. Gossip must have started.
func (dr *Driver) CheckGossipPartner(addr string, p wire.Welcome) error {
	isFellow := !p.Cluster.IsZero() && p.Cluster == dr.identity.ClusterID()
	if isFellow {
		return nil // the usual case needs no search through a fleet
	}
	if relation := dr.recognize(addr, p); relation != rules.Related {
		return errNotRelated
	}
	listing, listedAt := dr.peers.Listing()
	isListed := time.Since(listedAt) < rules.TieLasts && slices.Contains(listing.Addrs, addr)
	if isListed && !p.Cluster.IsZero() && dr.identity.IDs().Open {
		dr.ties.report(strangerAt(addr, p, listing))
	}
	return nil
}

// mayFollow reports whether this process, which has lost its leader, may join the cluster of m.
// Without a list and a witness, it has nothing to tell its service from another.
func (dr *Driver) mayFollow(m gossip.Member) bool {
	o := dr.gatherOccupant(m.Addr, wire.Welcome{Cluster: m.Cluster, Server: m.Server, Instance: m.Instance, Name: m.Name})
	o.Listed = o.Listed || dr.ties.to(m.Cluster) != rules.Unlisted
	return o.Relation() == rules.Related || dr.cfg.Alone && !o.HasWitness
}

// recognize judges p, which has answered at addr. If an unrelated cluster has the address, this
// process stops looking there, because each handshake extends the grace period of a new cluster.
func (dr *Driver) recognize(addr string, p wire.Welcome) rules.Relation {
	o := dr.gatherOccupant(addr, p)
	relation := o.Relation()
	if relation != rules.Unrelated || !o.HasCluster {
		return relation
	}
	isNews := dr.peers.NoteTaken(addr)
	if isNews {
		dr.cfg.Logger.Warn("another cluster with this Group has the address of an earlier member: it is not listed, so this process ignores it; "+
			"give each service its own Group and Secret", "member", p.Name, "addr", addr)
	}
	return relation
}

// recognizeAll is recognize for each process that has identified itself in answers.
func (dr *Driver) recognizeAll(answers []rules.Answer) rules.Relations {
	relations := make(rules.Relations)
	for _, a := range answers {
		if a.Identified() {
			relations[a.Addr] = dr.recognize(a.Addr, a.Welcome)
		}
	}
	return relations
}

func (dr *Driver) gatherOccupant(addr string, p wire.Welcome) rules.Occupant {
	listing, listedAt := dr.peers.Listing()
	var record witness.Record
	seeksLeader := !dr.peers.EverConnected() || !dr.contact.LeaderLostAt().IsZero()
	if seeksLeader { // otherwise the last read may be days old
		record = dr.witness.LastSeen().Record
	}
	isCurrent := p.Cluster == dr.identity.ClusterID() || p.Cluster == record.User()
	return rules.Occupant{
		Listed:         slices.Contains(listing.Addrs, addr),
		KnownCluster:   !p.Cluster.IsZero() && (isCurrent || dr.ended.HasEnded(p.Cluster)),
		KnownProcess:   dr.peers.Remembers(p.Server) || hasInstance(dr.peers.Gossip.Members(), p.Instance),
		InConflict:     slices.ContainsFunc(dr.peers.Gossip.ForeignMembers(), func(m gossip.Member) bool { return m.Cluster == p.Cluster }),
		HasCluster:     !p.Cluster.IsZero(),
		RememberedName: dr.peers.RemembersPeer(wire.Peer{Name: p.Name, Addr: addr}),
		RecordedName:   slices.ContainsFunc(record.Servers, func(s witness.Server) bool { return s.Name == p.Name && s.Addr == addr }),
		HasWitness:     dr.cfg.Witness != nil,
		UnknownList:    !dr.cfg.Alone && (listedAt.IsZero() || len(listing.Unknown) > 0),
		FixedList:      dr.cfg.Alone || len(listing.Addrs) > 0 && len(listing.Fixed) == len(listing.Addrs),
	}
}
