package bootstrap

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/godistlock/distlock/internal/dashboard/diagnose"
	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/peers"
	"github.com/godistlock/distlock/internal/wire"
)

// gossipDelay is how long gossip usually takes at most to report that a process has died. It takes
// longer if few processes are left to confirm a suspicion.
const gossipDelay = 10 * time.Second

// maxWitnesses is how many members a process probes to learn whether it is isolated.
const maxWitnesses = 8

// Outage describes the voters of a cluster without a leader.
type Outage struct {
	Voters, Answering int
	Durable           bool
	Alone             bool // no other process answers
	Missing           []diagnose.Missing
	Advice            string // the operator's next step
}

// Outage probes the voters, for at most ProbeTimeout. Its result also has the other silent
// processes that an operator must name in Reform, as far as they are known.
func (pr *Prober) Outage(ctx context.Context) Outage {
	if !pr.self.Open() {
		return Outage{Advice: pr.Waiting()}
	}
	var others []gossip.Member
	if unproven := pr.unproven.Load(); unproven != nil {
		others = slices.Clone(*unproven)
	}
	for _, m := range pr.peers.Gossip.Members() {
		if m.Standby && m.State != gossip.Left && m.Instance != pr.cfg.Instance && m.Cluster == pr.self.ClusterID() {
			others = append(others, m)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, ProbeTimeout)
	defer cancel()
	var mu sync.Mutex // guards silent
	var silent []gossip.Member
	var probes sync.WaitGroup
	probes.Go(func() { // ends with ctx
		peers.ForEach(others, func(m gossip.Member) {
			if !pr.self.Goodbyes.Has(m.Server) && !pr.answers(ctx, m) {
				mu.Lock()
				defer mu.Unlock()
				silent = append(silent, m)
			}
		})
	})
	var reached bool
	probes.Go(func() { reached = pr.reachesAny(ctx) }) // ends with ctx
	o := pr.probeOutage(ctx, cmp.Or(pr.self.LeaderLostAt(), time.Now()))
	probes.Wait()
	voters, _ := pr.self.VoterSet()
	o.Alone = !reached && (o.Answering == 0 || o.Answering == 1 && voters[pr.self.ServerID()])
	slices.SortFunc(silent, func(a, b gossip.Member) int { return cmp.Compare(a.Name, b.Name) })
	for _, m := range silent {
		if i := slices.IndexFunc(o.Missing, func(o diagnose.Missing) bool { return o.Name == m.Name }); i >= 0 {
			o.Missing[i].Dead = false
		} else {
			o.Missing = append(o.Missing, pr.missing(m, candidateSilent))
		}
	}
	return o
}

// reachesAny reports whether one of a few other members answers. Gossip cannot tell: an isolated
// process needs minutes to mark all members of a large cluster as failed.
func (pr *Prober) reachesAny(ctx context.Context) bool {
	var witnesses []gossip.Member
	for _, m := range pr.peers.Gossip.Members() {
		if len(witnesses) < maxWitnesses && gossip.IsLive(m) && m.Instance != pr.cfg.Instance {
			witnesses = append(witnesses, m)
		}
	}
	var reached atomic.Bool
	peers.ForEach(witnesses, func(m gossip.Member) {
		if pr.answers(ctx, m) {
			reached.Store(true)
		}
	})
	return reached.Load()
}

// probeOutage probes the voters. It does not rely on gossip, which takes seconds to notice that a
// process is dead. lost is when this process lost its leader.
func (pr *Prober) probeOutage(ctx context.Context, lost time.Time) Outage {
	others, all := pr.otherVoters()
	var mu sync.Mutex // guards o and reasons
	o, reasons := Outage{Voters: all, Durable: pr.self.expectsLogs()}, make(map[absence]int)
	add := func(m gossip.Member, why absence) {
		missing := pr.missing(m, why)
		missing.Since = pr.missingSince(m, lost)
		mu.Lock()
		defer mu.Unlock()
		o.Missing = append(o.Missing, missing)
		o.Durable = o.Durable || m.Voter && m.Durable
		reasons[why]++
	}
	if voters, _ := pr.self.VoterSet(); pr.self.diskHangs.Load() && voters[pr.self.ServerID()] {
		add(gossip.Member{Meta: pr.host.Meta(), State: gossip.Alive}, voterHangs)
	}
	peers.ForEach(others, func(m gossip.Member) {
		why := pr.absence(m)
		if why == voterAnswers || why == voterSilent {
			if pr.answers(ctx, m) {
				return
			}
			why = voterSilent
		}
		add(m, why)
	})
	if all == 0 {
		reasons[voterUnknown]++
	}
	if o.Answering = all - len(o.Missing); len(o.Missing) > 0 {
		for _, m := range pr.silentCandidates() {
			add(m, candidateSilent)
		}
	}
	slices.SortFunc(o.Missing, func(a, b diagnose.Missing) int { return cmp.Compare(a.Name, b.Name) })
	o.Advice = nextStep(reasons, pr.self.expectsLogs(), time.Since(lost) >= diagnose.GoneAfter)
	return o
}

// missingSince returns since when m is missing. That is lost, the start of the outage, unless
// gossip saw m fail earlier or much later. A later report is ignored if m was already missing at
// the start of the outage.
func (pr *Prober) missingSince(m gossip.Member, lost time.Time) time.Time {
	pr.mu.Lock()
	defer pr.mu.Unlock()
	maps.DeleteFunc(pr.missedEarly, func(_ wire.UUID, at time.Time) bool { return at.Before(lost) })
	if time.Since(lost) <= gossipDelay {
		pr.missedEarly[m.Instance] = time.Now()
	}
	_, early := pr.missedEarly[m.Instance]
	if d := m.Since.Sub(lost); !gossip.IsLive(m) && !m.Since.IsZero() && (d < 0 || d > gossipDelay && !early) {
		return m.Since
	}
	return lost
}

// answers reports whether the server of m answers at its address.
func (pr *Prober) answers(ctx context.Context, m gossip.Member) bool {
	ctx, cancel := context.WithTimeout(ctx, ProbeTimeout)
	defer cancel()
	conn, _, err := pr.peers.Dial(ctx, m.Addr, wire.KindCall, m.Server)
	if err != nil {
		return false
	}
	conn.Close()
	return true
}

// missing describes the missing voter m.
func (pr *Prober) missing(m gossip.Member, why absence) diagnose.Missing {
	replaces := func(o gossip.Member) bool { return Succeeds(o, m) && o.Addr == m.Addr }
	ended := pr.self.Goodbyes.Has(m.Server) || why == voterRestarted && slices.ContainsFunc(pr.peers.Gossip.Members(), replaces)
	return diagnose.Missing{
		Name: m.Name, Addr: m.Addr, Restarted: why == voterRestarted, DiskHangs: why == voterHangs, Candidate: why == candidateSilent,
		Dead: ended && !m.Durable && !pr.self.expectsLogs(), // a DataDir can return
	}
}

// withoutReturned drops the voters of a memory cluster that have restarted in place. They need no
// action. If no other voter is missing, the list stays as it is.
func withoutReturned(all []diagnose.Missing) []diagnose.Missing {
	rest := slices.DeleteFunc(slices.Clone(all), func(m diagnose.Missing) bool { return m.Restarted && m.Dead })
	if len(rest) == 0 {
		return all
	}
	return rest
}
