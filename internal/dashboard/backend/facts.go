package backend

import (
	"context"
	"maps"
	"slices"
	"sort"
	"sync"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/dashboard/diagnose"
	"github.com/godistlock/distlock/internal/formation/advice"
	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/gossip/filter"
	"github.com/godistlock/distlock/internal/jobs"
	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/membership"
	"github.com/godistlock/distlock/internal/membership/planner"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
)

const (
	// An overview lists at most maxWaitingKeys contended keys and maxClients clients. Those with
	// problems come first.
	maxWaitingKeys = diagnose.MaxWaiting
	maxClients     = 100
	// maxLook limits how many waiters an overview scans. If there are more, WaitingPartial is set.
	maxLook = 200_000

	// serverFactsFor is how long serverFacts are cached. It is longer than cacheFor, because each
	// query to a server needs a new connection.
	serverFactsFor = 5 * time.Second
	// serverFactsTimeout covers a connection, its handshake and one call.
	serverFactsTimeout = 8 * base.RoundTrip
)

// leaderFacts collects the facts on the leader, which must have just confirmed its leadership with
// a barrier. committed is the log index against which followers' replication lag is measured.
func (b *Backend) leaderFacts(ctx context.Context, term *leader.Term, committed uint64) diagnose.Facts {
	members := b.members()
	v, followers := b.termFacts(term, committed, members)
	b.addPrefixes(ctx, term, &v.Memory)
	awaitForeign := b.probeForeignMembers(ctx, serverFactsTimeout)
	if servers, err := b.servers.get(ctx, func() ([]serverFacts, error) { return b.queryServers(ctx, followers), ctx.Err() }); err == nil {
		addServerFacts(&v, servers, members)
	}
	v.Conflicts = awaitForeign()
	return v
}

// termFacts collects the facts that the leader knows without contacting other processes. It also
// returns the responsive followers.
func (b *Backend) termFacts(term *leader.Term, committed uint64, members []membership.Member) (_ diagnose.Facts, followers []gossip.Member) {
	state := term.View()
	v := diagnose.Facts{Durable: state.Durable(), Grace: state.InGracePeriod(), WantedVoters: state.Voters()}
	for _, usage := range term.Usage(state) {
		v.Usage = append(v.Usage, diagnose.Usage(usage))
	}
	v.Memory = memoryFacts(term)
	v.At = time.Now()
	v.Proven = true
	v.Leader = diagnose.Leader{Name: b.cfg.Name, Since: term.Began, Term: term.Number}
	_, expiry := term.Replica.FSM.SessionTTL()
	v.SessionTTL = expiry.Seconds()
	if d := term.Delay.Load(); d != nil {
		v.Resumes = !v.Grace
		v.Grace, v.GraceEnd = true, d.End
		b.formation.addRollCallBlocker(&v)
	}
	v.Setup = b.setup.Load()
	v.Witness = b.formation.witness()
	v.WitnessOutage = b.witnessOutage.Load()
	b.addLongLocks(&v, term)
	addLocks(&v, state, b.cfg.Hooks.WallClock())
	v.Reports = b.ledger.sum(state, b.cfg.Hooks.WallClock())
	addJobs(&v, state, b.cfg.Hooks.WallClock())
	var pausedBefore []string
	v.LostLocks, pausedBefore = b.losses.recent(b.cfg.Hooks.WallClock())
	v.LostPauses = neverPaused(state, pausedBefore)
	v.OmittedJobs = b.formation.omittedJobs()
	b.history.addTo(&v)
	v.Events = mergeNotes(v.Events, b.reportedNotes.list())
	v.Events = mergeNotes(v.Events, b.ownNotes.list())
	b.addRejected(&v)
	followers = b.addServers(&v, term, committed, members)
	addMembers(&v, members)
	doubtFailures(&v, func(name string) bool {
		_, hasSession := state.SessionNamed(name)
		return hasSession
	})
	v.MeantFew = b.isMeantFew()
	if v.Voters.All < v.WantedVoters {
		v.Candidate = b.membership.NextVoter(term)
		v.MeantAlone = b.cfg.Setup.MeantAlone && b.peers.Gossip.Size() <= 1
	}
	b.moveToWall(&v)
	b.history.dateFailures(&v)
	b.addFormerVoters(&v)
	return v, followers
}

// addServers adds the voters and standbys to v, classified by whether they are responding to the
// leader. It returns the responsive followers.
func (b *Backend) addServers(v *diagnose.Facts, term *leader.Term, committed uint64, members []membership.Member) (followers []gossip.Member) {
	roles, _ := term.Replica.Roles()
	v.Members = append(v.Members, diagnose.Member{Name: v.Leader.Name, Addr: b.cfg.Addr, Role: diagnose.Voter, State: diagnose.Alive, Behind: new(uint64)})
	all, answering := 1, 1
	for _, m := range b.formation.latestInstances(slices.Collect(maps.Keys(roles))) {
		m.Voter = roles[m.Server] == planner.Voter
		m.Standby = roles[m.Server] == planner.Nonvoter
		if m.Voter {
			all++
		}
		_, matched := term.Replica.LastContact(m.Server, term.Number)
		row := diagnose.Member{Name: m.Name, Addr: m.Addr, Role: roleOf(m), State: diagnose.Alive}
		if matched > 0 {
			behind := committed - min(committed, matched)
			row.Behind = &behind
		}
		silent := term.UnresponsiveFor(m.Server, v.At)
		restarted := slices.ContainsFunc(members, func(o membership.Member) bool { return isRestartOf(o.Member, m) })
		if silent <= leader.HeardWithin && !restarted {
			// The server hasn't responded to this leader yet, but it's too early in the term to declare it
			// failed.
			if !term.IsResponsive(m.Server, v.At) {
				row.State = string(gossip.Suspect)
				v.Members = append(v.Members, row)
				continue
			}
			followers = append(followers, m)
			v.Members = append(v.Members, row)
			if m.Voter {
				answering++
			} else {
				v.Standbys = append(v.Standbys, m.Name)
			}
			continue
		}
		row.State = diagnose.Failed
		row.Since = v.At.Add(-silent)
		// Only gossip can tell a dead process from a broken link, because it also probes indirectly.
		mayRun := gossip.IsLive(m) && !restarted
		if mayRun {
			row.State = string(gossip.Suspect)
		}
		// If the member failed before this leader's term began, only gossip knows the time of the
		// failure.
		if !gossip.IsLive(m) && !m.Since.IsZero() && m.Since.Before(row.Since) {
			row.Since = m.Since
		}
		// If the server has restarted, the member list shows its new instance instead of this failed one.
		if !restarted {
			v.Members = append(v.Members, row)
		}
		if m.Voter {
			v.Missing = append(v.Missing, advice.Missing{
				Name: m.Name, Addr: m.Addr, Since: row.Since, ReplacedAt: v.At.Add(membership.ReplacedAfter(term, m.Server) - silent),
				Restarted: restarted, DiskHangs: m.DiskHangs && gossip.IsLive(m), Left: m.State == gossip.Left, MayRun: mayRun,
			})
		}
	}
	v.Voters = votersOf(all, answering)
	return followers
}

// doubtFailures turns the failures of the processes that may be running into suspicions. Even
// gossip can take a process behind a broken link for dead.
func doubtFailures(v *diagnose.Facts, mayRun func(name string) bool) {
	for i, m := range v.Missing {
		v.Missing[i].MayRun = m.MayRun || mayRun(m.Name)
	}
	for i, m := range v.Members {
		if m.State == diagnose.Failed && mayRun(m.Name) {
			v.Members[i].State = string(gossip.Suspect)
		}
	}
}

func votersOf(all, answering int) diagnose.Voters {
	return diagnose.Voters{All: all, Answering: answering, Needed: all/2 + 1}
}

// serverFacts holds information that has to be fetched from each voter or standby. That includes
// the zone name, since gossip only carries its hash.
type serverFacts struct {
	Member  string        `json:"-"`
	Zone    string        `json:"Zone"`
	Slowest time.Duration `json:"Slowest"` // the server's slowest recent log write

	// Mistakes describes the server's settings that are valid but probably mistyped.
	Mistakes []string `json:"Mistakes,omitempty"`
	// Certificate holds a warning if the server's certificate has expired or will soon.
	Certificate string `json:"Certificate,omitempty"`

	Undialable []diagnose.Undialable `json:"Undialable,omitempty"`

	SawLostWrite bool     `json:"SawLostWrite,omitempty"` // see diagnose.Facts.SawLostWrite
	LostPauses   []string `json:"LostPauses,omitempty"`   // see diagnose.Facts.LostPauses
}

func (b *Backend) ownFacts() serverFacts {
	return serverFacts{
		Member: b.cfg.Name, Zone: b.cfg.Zone, Slowest: b.formation.slowestLogWrite(), Mistakes: b.cfg.Setup.Mistakes,
		Certificate: b.host.CertificateWarning(), Undialable: b.undialableVoters(),
		SawLostWrite: b.formation.sawLostWrite(), LostPauses: b.lostPauses(),
	}
}

// addProblemsTo adds the problems that f's process reports to v.
func (f serverFacts) addProblemsTo(v *diagnose.Facts) {
	addMistakes(v, f.Member, f.Mistakes)
	v.AddCertificate(f.Member, f.Certificate)
	v.Undialable = append(v.Undialable, f.Undialable...)
	v.LostPauses = append(v.LostPauses, f.LostPauses...)
	if f.SawLostWrite {
		v.SawLostWrite = append(v.SawLostWrite, f.Member)
	}
}

// queryServers returns the serverFacts of this process and of each follower that responds.
func (b *Backend) queryServers(ctx context.Context, followers []gossip.Member) []serverFacts {
	ctx, cancel := context.WithTimeout(ctx, serverFactsTimeout)
	defer cancel()
	var mu sync.Mutex // guards the slice below
	all := []serverFacts{b.ownFacts()}
	b.peers.ForEach(followers, func(m gossip.Member) {
		reply, err := b.peers.CallAddr(ctx, m.Addr, m.Server, wire.CallLogWrite, nil)
		// Skip a follower that doesn't respond. The dashboard reports that separately.
		if err != nil {
			return
		}
		if f, err := decode[serverFacts](reply); err == nil {
			f.Member = m.Name
			mu.Lock()
			defer mu.Unlock()
			all = append(all, f)
		}
	})
	sort.Slice(all, func(i, j int) bool { return all[i].Member < all[j].Member })
	return all
}

// addServerFacts adds the servers' responses to v. It also fills in the zone name of every member
// that shares a zone with one of the servers.
func addServerFacts(v *diagnose.Facts, servers []serverFacts, members []membership.Member) {
	names := make(map[gossip.FailureDomain]string)
	for _, f := range servers {
		v.Disks = append(v.Disks, diagnose.Disk{Member: f.Member, Slowest: f.Slowest})
		f.addProblemsTo(v)
		names[gossip.FailureDomainOf(f.Zone)] = f.Zone
	}
	zones := make(map[string]string)
	for _, m := range members {
		// The member list has a restarted process's current instance first, so keep the first zone found
		// for each name.
		if zone := names[m.Zone]; zone != "" && zones[m.Name] == "" {
			zones[m.Name] = zone
		}
	}
	for i := range v.Members {
		v.Members[i].Zone = zones[v.Members[i].Name]
	}
}

// localFacts collects the facts locally, for use when no leader responds.
func (b *Backend) localFacts(probed advice.Outage) diagnose.Facts {
	v := diagnose.Facts{
		LeaderLost: b.leaderLost(), LocksEnd: b.formation.sessionDeadline(), Durable: probed.Durable,
		Missing: probed.Missing, Advice: probed.Advice, Isolated: probed.Isolated, ShutOut: probed.Rejected, Unaccounted: probed.Unaccounted,
		Reformed: b.history.reformedAt(), FirstStart: b.onWall(b.formation.firstStartEnd()),
		NoVoters: probed.Voters == 0 && b.formation.isFormed(),
	}
	v.At = time.Now()
	v.Voters = votersOf(probed.Voters, probed.Answering)
	v.Witness = b.formation.witness()
	last := b.lastFromLeader
	v.Events = last.Events
	if b.formation.replica() != nil {
		b.history.addTo(&v)
	}
	if state, at := b.ownCopy(); state != nil {
		v.Stale = at
		addLocks(&v, state, v.Stale)
		v.LastGrants = nil // don't report stuck keys based on stale data
		addJobs(&v, state, v.Stale)
	} else {
		v.Stale = last.At
		v.Now = last.Now
		v.History = last.History
		v.Waiting = last.Waiting
		v.Jobs, v.MoreJobs = last.Jobs, last.MoreJobs
	}
	// List the voters that didn't respond to our probe as failed, without waiting the seconds that
	// gossip takes to notice.
	for _, m := range probed.Missing {
		if !m.Restarted && !m.Candidate && !m.Rejects && !m.MayRun {
			v.Members = append(v.Members, diagnose.Member{Name: m.Name, Addr: m.Addr, Role: diagnose.Voter, State: diagnose.Failed, Since: m.Since})
		}
	}
	addMembers(&v, b.members())
	b.moveToWall(&v)
	b.history.dateFailures(&v)
	return v
}

// addLocks adds the lock totals and the contended keys to v. It leaves out the locks that store job
// records, and doesn't count jobs that are waiting to run as waiters.
func addLocks(v *diagnose.Facts, state *raftfsm.View, now time.Time) {
	n := state.Counters()
	waiting, ofSingletons := jobs.Waiting(state)
	records, holders, contended := jobs.RecordLocks(state)
	v.Now = diagnose.Totals{Keys: n.Keys - records, Holders: n.Holders - holders, Waiters: n.Waiters - waiting, Sessions: n.Sessions}
	var keys []raftfsm.Summary
	keys, v.WaitingPartial = state.Contended(maxWaitingKeys+contended+len(ofSingletons), maxLook)
	room := otherKeysPerOverview
	for _, k := range keys {
		k = withoutJobs(k, ofSingletons[k.Key])
		if isRecord(k.Key) || k.AllWaiters+k.GaveUp == 0 || len(v.Waiting) == maxWaitingKeys {
			continue
		}
		key := keyOf(state, k, now)
		key.Queue = nil
		for i := range key.Holders {
			room = limitOtherKeys(&key.Holders[i], room)
		}
		key.Unserved = isUnserved(state, k, now)
		v.Waiting = append(v.Waiting, key)
		v.LastGrants = append(v.LastGrants, time.UnixMicro(k.BlockedSince))
	}
	if len(keys) > 0 {
		k := slices.MaxFunc(keys, func(a, b raftfsm.Summary) int { return a.AllWaiters - b.AllWaiters })
		v.Usage = append(v.Usage, diagnose.Usage{
			Used: k.AllWaiters, Limit: raftfsm.MaxWaiters, What: "places in the queue of " + diagnose.KeyText(k.Key), Name: "MaxWaiters",
		})
	}
}

// addMembers adds the members that v doesn't list yet, and the problems that gossip reports.
func addMembers(v *diagnose.Facts, members []membership.Member) {
	members = onePerName(members)
	var newest uint64
	var anyWitness bool
	for _, m := range members {
		if gossip.IsLive(m.Member) {
			newest = max(newest, m.Format)
			anyWitness = anyWitness || m.Witness
		}
	}
	servers := v.Members
	var troubled, alive []diagnose.Member // clients that are suspect or failed, and healthy ones
	for _, m := range members {
		if gossip.IsLive(m.Member) {
			addLiveMember(v, m.Member, newest, anyWitness)
		}
		row := diagnose.Member{Name: m.Name, Addr: m.Addr, Role: roleOf(m.Member), State: string(m.State), Since: m.Since}
		if row.Role == diagnose.Client {
			row.Behind = new(uint64)
		}
		switch {
		case slices.ContainsFunc(servers, func(o diagnose.Member) bool { return o.Name == m.Name }), m.State == gossip.Left:
		case row.Role != diagnose.Client:
			v.Members = append(v.Members, row)
		case m.State != gossip.Alive:
			troubled = append(troubled, row)
		default:
			v.Clients.Alive++
			if len(alive) < maxClients {
				alive = append(alive, row)
			}
		}
	}
	// Voters sort before standbys.
	sort.SliceStable(v.Members, func(i, j int) bool { return v.Members[i].Role > v.Members[j].Role })
	v.Clients.All = v.Clients.Alive + len(troubled)
	v.Usage = append(v.Usage, diagnose.Usage{Used: len(v.Members) + v.Clients.Alive, Limit: filter.MaxMembers, What: "places for members", Name: "MaxMembers"})
	clients := slices.Concat(troubled, alive)
	v.Members = append(v.Members, clients[:min(len(clients), maxClients)]...)
}

// addLiveMember records a live member's problems, such as an old version or a hung disk.
func addLiveMember(v *diagnose.Facts, m gossip.Member, newestFormat uint64, anyWitness bool) {
	if m.Format < newestFormat {
		v.Old = append(v.Old, m.Name)
	}
	if m.Exhausted {
		v.Exhausted = append(v.Exhausted, m.Name)
	}
	if m.DiskHangs {
		v.Disks = append(v.Disks, diagnose.Disk{Member: m.Name, Hangs: true})
	}
	staysAndMayVote := m.MayVote && !m.Leaving
	if anyWitness && staysAndMayVote && !m.Witness {
		v.NoWitness = append(v.NoWitness, m.Name)
	}
	addWitnessProblems(v, m)
}

// onePerName drops the earlier instance of a voter that has restarted. When there is no leader,
// membership.Manager.Members lists both instances, with the current one first.
func onePerName(members []membership.Member) []membership.Member {
	return slices.CompactFunc(members, func(a, b membership.Member) bool { return a.Name == b.Name })
}

// addRejected adds the first peer that this process rejected or was rejected by.
func (b *Backend) addRejected(v *diagnose.Facts) {
	rejected := b.rejectedPeers()
	// Prefer a rejection from an outgoing dial to one from an incoming connection, because only the
	// dial has the peer's seed address.
	for _, incoming := range []bool{false, true} {
		for _, x := range rejected {
			// Peers from another cluster are reported in Conflicts instead, which clears as soon as the
			// split brain is resolved.
			if v.Rejected == "" && x.Incoming == incoming && x.Reason != "cluster" {
				v.Rejected, v.RejectedAt = x.Describe(), b.onWall(x.Last)
			}
		}
	}
}

func roleOf(m gossip.Member) string {
	switch {
	case m.Voter:
		return diagnose.Voter
	case m.Standby:
		return diagnose.Standby
	}
	return diagnose.Client
}
