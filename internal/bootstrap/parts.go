package bootstrap

import (
	"context"
	"time"

	"github.com/godistlock/distlock/internal/bootstrap/rules"
	"github.com/godistlock/distlock/internal/bootstrap/witnessio"
	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/membership/planner"
	"github.com/godistlock/distlock/internal/wire"
)

// Parts names the parts of the bootstrap. Each part is one idea, owns its state, and is safe for
// concurrent use. A part points only to the parts that it needs, which are listed before it. The
// exception is the Witness, which calls back into the Driver through witnessHost.
type Parts struct {
	LocalRaft     *LocalRaft         // the replica that this process runs
	Witness       *witnessio.Witness // reads and writes the record of the witness
	EndedClusters *EndedClusters     // the clusters that are known to have ended
	Identity      *Identity          // which server of which cluster this process is
	Durability    *Durability        // whether this process and its cluster both use disks
	Goodbyes      *IDSet             // the servers that will never vote again
	TTL           *TTL               // the SessionTTL of the cluster
	Contact       *Contact           // since when this process has had no leader
	HeldLocks     *HeldLocks         // until when the locks of each cluster may be held
	Voters        *Voters            // the voters, also after gossip has dropped them

	Prober       *Prober       // asks other processes
	RollCalls    *RollCalls    // asks the listed addresses
	ForeignPeers *ForeignPeers // knows the other clusters at listed addresses
	Grace        *Grace        // decides when a leader begins to grant
	Driver       *Driver       // founds, joins and gives up clusters
	Startup      *Startup      // says whether the application may start
}

// New returns the parts of a process that knows no cluster. It starts nothing and reads no file.
// The background work of the parts ends with ctx.
func New(ctx context.Context, cfg Config, n Node) Parts {
	e := env{ctx: ctx, cfg: cfg, host: n.Host, peers: n.Peers, membership: n.Membership, fenceClock: n.FenceClock}
	host := &witnessHost{introductions: newIntroductions()}

	var p Parts
	p.LocalRaft = &LocalRaft{env: e, raftHost: n.RaftHost}
	p.Witness = witnessio.New(ctx, witnessConfig(cfg), witnessio.Deps{
		Host: host, Node: n.Host, Replica: p.LocalRaft, Peers: n.Peers, Membership: n.Membership, FenceClock: n.FenceClock,
	})
	p.EndedClusters = &EndedClusters{raft: p.LocalRaft}
	p.Identity = &Identity{host: n.Host, ended: p.EndedClusters}
	p.Durability = &Durability{env: e, identity: p.Identity}
	p.Goodbyes = new(IDSet)
	p.TTL = &TTL{env: e}
	p.Contact = &Contact{host: n.Host, identity: p.Identity, raft: p.LocalRaft, lease: p.Witness.Lease}
	p.HeldLocks = &HeldLocks{
		host: n.Host, session: n.Session, identity: p.Identity, contact: p.Contact, ttl: p.TTL, until: make(map[wire.UUID]time.Time),
	}
	p.Voters = &Voters{env: e, identity: p.Identity, raft: p.LocalRaft, contact: p.Contact}
	p.Prober = &Prober{
		env: e, identity: p.Identity, raft: p.LocalRaft, ended: p.EndedClusters, goodbyes: p.Goodbyes, heldLocks: p.HeldLocks, voters: p.Voters,
		witness: p.Witness,
	}
	p.RollCalls = &RollCalls{env: e, identity: p.Identity, ended: p.EndedClusters, prober: p.Prober, witness: p.Witness}
	p.ForeignPeers = &ForeignPeers{env: e, identity: p.Identity, found: make(rules.ForeignPeers)}
	grants := &grantsReport{host: n.Host, identity: p.Identity}
	p.Grace = &Grace{
		env: e, identity: p.Identity, raft: p.LocalRaft, ttl: p.TTL, heldLocks: p.HeldLocks, prober: p.Prober, rollCalls: p.RollCalls,
		foreignPeers: p.ForeignPeers, witness: p.Witness, grants: grants,
	}
	p.Driver = newDriver(e, n, p)
	host.Driver = p.Driver
	p.Startup = &Startup{env: e, contact: p.Contact, grace: p.Grace, prober: p.Prober, witness: p.Witness}
	return p
}

// Describe fills in what gossip publishes about the IDs and the role of this process.
func (p Parts) Describe(m *gossip.Meta, hasSession bool) {
	roles, _ := p.LocalRaft.Roles()
	if rep := p.LocalRaft.Replica(); rep != nil {
		m.Term = rep.Raft.CurrentTerm()
	}
	id := p.Identity.IDs()
	if p.Identity.unique.Load() {
		m.Server = id.Server
	}
	m.Cluster = id.Cluster
	m.Open = id.Open
	m.DiskHangs = p.LocalRaft.DiskHangs()
	m.Witness = p.Witness.IsConfigured()
	m.WitnessDown = p.Witness.Failure() != nil
	m.SharesLease = m.Witness
	m.Unverified = p.Witness.Unverified()
	m.PlatformZone = p.Witness.PlatformZone(m.Zone)
	m.OmitsSelf = p.RollCalls.omitsSelf()
	if !hasSession { // the leader of the next cluster must wait for the longer time
		m.SessionTTL = max(m.SessionTTL, p.TTL.fromLeader())
	}
	m.Voter = roles[id.Server] == planner.Voter
	m.Standby = roles[id.Server] == planner.Nonvoter
}
