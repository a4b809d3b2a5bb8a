package formation

import (
	"context"
	"maps"
	"math/rand/v2"
	"slices"

	"github.com/godistlock/distlock/internal/formation/giveup"
	"github.com/godistlock/distlock/internal/formation/grace"
	"github.com/godistlock/distlock/internal/formation/probe"
	"github.com/godistlock/distlock/internal/formation/protocol"
	"github.com/godistlock/distlock/internal/formation/recovery"
	"github.com/godistlock/distlock/internal/formation/self"
	"github.com/godistlock/distlock/internal/formation/witness"
	"github.com/godistlock/distlock/internal/formation/witness/record"
	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/wire"
)

// The witness record can require this process to abandon its cluster or bootstrap a new one, but
// only the Driver may change clusters. Package witness therefore just reports what it read, and
// this file and takeover_probe.go act on it.

// witnessHost implements witness.Host, which documents the methods. They run on the Witness's
// goroutines, so they only use the Driver through methods that wait for its loop.
type witnessHost struct {
	self.Env
	identity   *self.Identity
	raft       *self.LocalRaft
	ended      *self.EndedClusters
	durability *self.Durability
	contact    *self.LeaderContact
	prober     *probe.Prober
	rollCalls  *probe.RollCalls
	recognizer *probe.Recognizer
	grace      *grace.Gate
	notices    *recovery.LeaveNotices
	recovery   *recovery.Monitor
	driver     *Driver
	syncs      probe.SyncLimiter
}

func newWitnessHost(e self.Env, p Parts) witnessHost {
	return witnessHost{
		Env: e, identity: p.Identity, raft: p.LocalRaft, ended: p.EndedClusters, durability: p.Durability, contact: p.Contact,
		prober: p.Prober, rollCalls: p.RollCalls, recognizer: p.Recognizer, grace: p.Grace, notices: p.LeaveNotices, recovery: p.Recovery,
		driver: p.Driver, syncs: probe.NewSyncLimiter(),
	}
}

func witnessConfig(cfg Config) witness.Config {
	return witness.Config{
		Store: cfg.Witness, Platform: cfg.Platform, Group: cfg.Group, ValueKeys: cfg.ValueKeys, Name: cfg.Name, Addr: cfg.Addr, Proof: cfg.Proof,
		WitnessTimeout: cfg.WitnessTimeout, SessionTTL: cfg.SessionTTL,
		MayVote: cfg.MayVote, NoSeeds: cfg.NoSeeds, HasDataDir: cfg.Dir != "", ChoosesTimeout: cfg.ChoosesTimeout,
		Instance: cfg.Instance, Clock: cfg.Clock, WallClock: cfg.Hooks.WallClock, Spawner: cfg.Spawner, Logger: cfg.Logger,
	}
}

func (h *witnessHost) Identity() witness.Identity {
	id := h.identity.IDs()
	return witness.Identity{Server: id.Server, Cluster: id.Cluster, Open: id.Open}
}

func (h *witnessHost) AddFacts(f *record.Facts) {
	f.ReformConfirmed = h.identity.IsReformConfirmed()
	f.AbandonedIDs = h.identity.GivenUp.Latest(record.MaxServers)
	f.RollPassed = f.NeedsRollCall() && h.rollCalls.Latest().Passed()
	f.HasGranted = h.grace.Status().Grants
	f.VotersAreDurable = h.durability.ExpectsLogs()

	roles, _ := h.raft.Roles()
	f.MayLead = roles[f.Settings.Server.ID] != 0
	f.Leaving = h.Membership.Leaving()
	f.Configuration = slices.Collect(maps.Keys(roles))
	f.LeaderSilent = h.contact.LeaderSilentSince()
	f.LeaderLost = h.contact.LeaderLostAt()
	f.IsKnownAlone = h.Config.Hooks.NewWitness || h.Config.MeantAlone && h.Config.Loopback && h.Peers.Gossip.Advertised().Addr().IsLoopback()
	f.FleetSize = h.Peers.Gossip.Size()
}

// Reconcile abandons this process's cluster if the witness record shows that it was replaced.
func (h *witnessHost) Reconcile(ctx context.Context, f record.Facts) error {
	// A new heartbeat proves that the recorded cluster is alive, so discard any earlier report from an
	// operator or a probe that it had stopped.
	if f.HasJustSeenHeartbeat() {
		h.ended.Drop(f.Seen.Cluster)
		h.identity.SetReformConfirmed(false)
	}
	if !f.IsReplaced(f.SeesForeignCluster() && h.gossipShows(f.Seen.Cluster)) {
		return nil
	}
	return h.driver.requestAbandon(ctx, protocol.ClusterEnded{Cluster: f.Seen.Before.Cluster, Reason: giveup.ReplacedInWitness})
}

// gossipShows reports whether gossip knows a member of cluster, which must not be our own.
func (h *witnessHost) gossipShows(cluster wire.UUID) bool {
	return slices.ContainsFunc(h.prober.ForeignMembers(), func(m gossip.Member) bool { return m.Cluster == cluster })
}

func (h *witnessHost) HurryRecovery(ctx context.Context) error { return h.recovery.Expedite(ctx) }

func (h *witnessHost) Bootstrap(useClaim func() record.Claim) error {
	return h.driver.takeOver(useClaim)
}

func (h *witnessHost) GiveUpUnrecorded(cluster wire.UUID) error {
	return h.driver.requestAbandon(h.Ctx, protocol.ClusterEnded{Cluster: cluster, Reason: giveup.NeverRecorded})
}

// FindServers starts a gossip sync with up to two of the servers in r, unless gossip already knows
// their leader.
func (h *witnessHost) FindServers(r record.Record) {
	leads := func(m gossip.Member) bool { return m.Leader && m.Cluster == r.Cluster && gossip.IsLive(m) }
	if len(r.Servers) == 0 || slices.ContainsFunc(h.Peers.Gossip.Members(), leads) {
		return
	}
	// Skip our cluster's voters that gossip already knows, because this process contacts them anyway
	// when it searches for the leader.
	votes := func(m gossip.Member) bool { return m.Voter && m.Cluster == h.identity.ClusterID() && gossip.IsLive(m) }
	writer := r.Servers[0]
	random := r.Servers[rand.IntN(len(r.Servers))]
	for _, addr := range slices.Compact([]string{writer.Addr, random.Addr}) {
		isKnown := slices.ContainsFunc(h.Peers.Gossip.Members(), func(m gossip.Member) bool { return m.Addr == addr && votes(m) })
		if addr != "" && !h.IsOwnAddr(addr) && !isKnown {
			h.syncs.Begin(&h.Env, addr)
		}
	}
}
