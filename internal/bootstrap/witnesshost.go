package bootstrap

import (
	"context"
	"maps"
	"math/rand/v2"
	"slices"

	"github.com/godistlock/distlock/internal/bootstrap/giveup"
	"github.com/godistlock/distlock/internal/bootstrap/protocol"
	"github.com/godistlock/distlock/internal/bootstrap/witness"
	"github.com/godistlock/distlock/internal/bootstrap/witnessio"
	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/wire"
)

// The record of the witness can require this process to give up its cluster, or to found one. But
// only the Driver may change the cluster. So package witnessio reports what it has read, and this
// file and inquiry.go act on that.

// witnessHost implements witnessio.Host, which documents the methods. They run on the goroutines of
// the Witness, so they use the mutable fields of the Driver only through onLoop.
type witnessHost struct {
	*Driver
	introductions introductions
}

func witnessConfig(cfg Config) witnessio.Config {
	return witnessio.Config{
		Store: cfg.Witness, Platform: cfg.Platform, Group: cfg.Group, Name: cfg.Name, Addr: cfg.Addr, Proof: cfg.Proof,
		WitnessTimeout: cfg.WitnessTimeout, SessionTTL: cfg.SessionTTL,
		MayVote: cfg.MayVote, Alone: cfg.Alone, HasDataDir: cfg.Dir != "", ChoosesTimeout: cfg.ChoosesTimeout,
		Instance: cfg.Instance, Clock: cfg.Clock, WallClock: cfg.Hooks.Now, Spawner: cfg.Spawner, Logger: cfg.Logger,
	}
}

func (h *witnessHost) Identity() witnessio.Identity {
	id := h.identity.IDs()
	return witnessio.Identity{Server: id.Server, Cluster: id.Cluster, Open: id.Open}
}

func (h *witnessHost) AddFacts(f *witness.Facts) {
	f.ReformConfirmed = h.identity.isReformConfirmed()
	f.GivenUp = h.identity.givenUp.Latest(witness.MaxServers)
	f.RollPassed = f.NeedsRollCall() && h.rollCalls.Latest().Passed()
	f.HasGranted = h.grace.Status().Grants
	f.ExpectsLogs = h.durability.ExpectsLogs()

	roles, _ := h.raft.Roles()
	f.MayLead = roles[f.Settings.Server.ID] != 0
	f.Leaving = h.membership.Leaving()
	f.Configuration = slices.Collect(maps.Keys(roles))
	f.LeaderSilent = h.contact.leaderSilentSince()
	f.LeaderLost = h.contact.LeaderLostAt()
	f.FleetSize = h.peers.Gossip.Size()
}

// Reconcile gives up the cluster of this process if the record shows that it has been replaced.
func (h *witnessHost) Reconcile(ctx context.Context, f witness.Facts) error {
	if f.HasJustSeenBeat() { // an operator or a probe was wrong if it has declared that cluster dead
		h.ended.Drop(f.Seen.Cluster)
		h.identity.setReformConfirmed(false)
	}
	if !f.IsReplaced(f.SeesForeignCluster() && h.gossipShows(f.Seen.Cluster)) {
		return nil
	}
	return h.requestGiveUp(ctx, protocol.ClusterEnded{Cluster: f.Seen.Before.Cluster, Reason: giveup.ReplacedInWitness})
}

// gossipShows reports whether gossip knows a process of cluster, which is not that of this process.
func (h *witnessHost) gossipShows(cluster wire.UUID) bool {
	return slices.ContainsFunc(h.prober.foreignMembers(), func(m gossip.Member) bool { return m.Cluster == cluster })
}

func (h *witnessHost) HurryRecovery(ctx context.Context) error { return h.requestRecovery(ctx) }

func (h *witnessHost) Bootstrap(useClaim func() witness.Claim) error {
	return h.onLoop(h.ctx, func() error { return h.foundAlone(useClaim()) })
}

func (h *witnessHost) GiveUpUnrecorded(cluster wire.UUID) error {
	return h.requestGiveUp(h.ctx, protocol.ClusterEnded{Cluster: cluster, Reason: giveup.NeverRecorded})
}

// FindServers makes gossip meet two of the servers in r, unless it lists their leader.
func (h *witnessHost) FindServers(r witness.Record) {
	leads := func(m gossip.Member) bool { return m.Leader && m.Cluster == r.Cluster && gossip.IsLive(m) }
	if len(r.Servers) == 0 || slices.ContainsFunc(h.peers.Gossip.Members(), leads) {
		return
	}
	// The search for the leader asks the voters that gossip lists, so these need no further handshake.
	votes := func(m gossip.Member) bool { return m.Voter && m.Cluster == h.identity.ClusterID() && gossip.IsLive(m) }
	writer := r.Servers[0]
	random := r.Servers[rand.IntN(len(r.Servers))]
	for _, addr := range slices.Compact([]string{writer.Addr, random.Addr}) {
		isKnown := slices.ContainsFunc(h.peers.Gossip.Members(), func(m gossip.Member) bool { return m.Addr == addr && votes(m) })
		if addr != "" && !h.isOwnAddr(addr) && !isKnown {
			h.introductions.begin(&h.env, addr)
		}
	}
}
