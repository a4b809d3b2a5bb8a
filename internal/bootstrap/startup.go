package bootstrap

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/bootstrap/advice"
	"github.com/godistlock/distlock/internal/bootstrap/rules"
	"github.com/godistlock/distlock/internal/bootstrap/witness"
	"github.com/godistlock/distlock/internal/bootstrap/witnessio"
)

// A startup probe that waits for the locks would keep the application down during their outage. One
// that always passes would let a broken update replace a working cluster.
//
// This file looks for evidence that the locks are down, or that nobody can dial the leader.
// rules/startup.go decides.

// Startup knows whether the application of this process may start. The result is final once it is
// positive, because an orchestrator does not ask again either.
type Startup struct {
	env
	contact *Contact
	grace   *Grace
	prober  *Prober
	witness *witnessio.Witness

	passed   atomic.Bool
	watching atomic.Bool

	mu       sync.Mutex     // guards obstacle
	obstacle rules.Sighting // the address that may hide a leader, or zero

	leaderAt string // the listed address at which the only server answered last; only watch uses it
}

// Pass records that the process is ready, and that the leader has dialed it if necessary.
func (s *Startup) Pass() { s.passed.Store(true) }

// HasPassed reports whether the application may start.
func (s *Startup) HasPassed() bool { return s.passed.Load() }

// Check returns nil if the application may start, and otherwise the reason. It does not block. Only
// its first call begins to watch the listed addresses, so an unused route costs no dial.
func (s *Startup) Check() error {
	facts, seen := s.gather()
	verdict := s.decide(facts)
	if s.HasPassed() {
		return nil
	}
	if s.watching.CompareAndSwap(false, true) {
		s.host.Go(s.watch)
	}
	return errors.New(advice.HeldBack(verdict, s.lastObstacle(), seen))
}

// decide returns the verdict on facts, and carries it out.
func (s *Startup) decide(facts rules.Startup) rules.StartupVerdict {
	verdict := facts.Verdict()
	switch {
	case verdict == rules.LocksAreDown && s.passed.CompareAndSwap(false, true):
		s.cfg.Logger.Info("startupz passes although this process is not ready, because the locks are down")
	case verdict == rules.LeaderIsUndialable && s.passed.CompareAndSwap(false, true):
		s.cfg.Logger.Warn("startupz passes although this process is not ready, because the cluster's only voter cannot be dialed "+
			"at the address that it advertises; replace it with a process that has the right Advertise", "leader", s.leaderAt)
	}
	return verdict
}

// gather returns the facts without the two durations that only watch knows, and the record on which
// they are based.
func (s *Startup) gather() (rules.Startup, witness.Seen) {
	facts := rules.Startup{HasLeader: s.peers.EverConnected() && s.contact.LeaderLostAt().IsZero()}
	facts.AwaitsGraceEnd = s.grace.Status().End.After(time.Now())
	if !s.witness.IsConfigured() {
		return facts, witness.Seen{}
	}
	f := s.witness.Facts()
	facts.Servers = len(f.Seen.Servers)
	facts.BeatEvery = f.Seen.WritersBeatEvery(f.Timeout())
	// No leader can beat during an outage of the witness, so the time before a failure does not count.
	facts.NoBeatFor = min(f.Seen.UnchangedFor(), f.Seen.At.Sub(f.Seen.WorksSince))
	switch {
	case f.Failing:
		facts.Record = rules.RecordUnreadable
	case !f.Seen.IsRead():
		facts.Record = rules.RecordAwaited
	case f.Seen.Vacant():
		facts.Record = rules.RecordVacant
	default:
		facts.Record = rules.RecordInUse
	}
	return facts, f.Seen
}

// watch asks the listed addresses whenever the verdict depends on them. It blocks until the
// application may start, or the node stops.
func (s *Startup) watch() {
	var leaderless, undialable streak
	for !s.HasPassed() {
		began := time.Now()
		facts, seen := s.gather()
		verdict := s.decide(facts)
		isLeaderless := verdict == rules.AwaitAddresses && s.showsNoLeader(facts)
		isUndialable := verdict == rules.AwaitRecord && facts.HasSoleServer() && s.canDialItself() && s.showsUndialableLeader(seen.Record)
		facts.LeaderlessFor = leaderless.note(isLeaderless, began)
		facts.UndialableFor = undialable.note(isUndialable, began)
		s.decide(facts)
		if base.Sleep(s.ctx, base.RefreshInterval, nil) != nil {
			return
		}
	}
}

// streak measures how long every round of watch has shown a condition.
type streak struct {
	since time.Time // the end of the first such round; zero if the last round did not show it
}

// note records the result of a round that has just ended, and returns the length of the streak.
func (s *streak) note(holds bool, roundBegan time.Time) time.Duration {
	switch {
	case !holds:
		s.since = time.Time{}
	case s.since.IsZero():
		s.since = time.Now()
	default:
		return roundBegan.Sub(s.since)
	}
	return 0
}

// canDialItself reports whether this process answers at the address that it advertises.
func (s *Startup) canDialItself() bool {
	return s.prober.askAt(s.ctx, whoIsThere(), s.cfg.Addr).Welcome.Instance == s.cfg.Instance
}

// showsUndialableLeader reports whether the only server of record fails at its advertised address,
// but answers as the leader at a listed one.
func (s *Startup) showsUndialableLeader(record witness.Record) bool {
	server := record.Servers[0]
	advertised := s.prober.Ask(s.ctx, whoLeads(), rules.Target{Addr: server.Addr, Server: server.ID})[0]
	if advertised.Outcome == rules.Accepted {
		return false
	}
	listed, _ := s.peers.LookUpSeeds(s.ctx) // gossip logs the errors
	if advertised.Outcome == rules.OtherSecret && slices.Contains(listed, server.Addr) {
		return false // no address would answer, so don't ask them all in every round
	}
	listed = slices.DeleteFunc(slices.Clone(listed), func(addr string) bool { return addr == server.Addr })
	for _, batch := range s.inBatches(listed, s.leaderAt) {
		for _, answer := range s.prober.Ask(s.ctx, whoLeads(), anyoneAt(batch)...) {
			if answer.LeadsOpenCluster() && answer.Leader.Cluster == record.Cluster {
				s.leaderAt = answer.Addr
				return true
			}
		}
	}
	return false
}

// showsNoLeader asks the listed addresses, and reports whether none of them may hide a leader.
func (s *Startup) showsNoLeader(facts rules.Startup) bool {
	obstacle, found := s.findObstacle(facts)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.obstacle = obstacle
	return !found
}

func (s *Startup) lastObstacle() rules.Sighting {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.obstacle
}

// findObstacle returns a listed address that may hide a leader.
func (s *Startup) findObstacle(facts rules.Startup) (_ rules.Sighting, found bool) {
	_, err := s.peers.LookUpSeeds(s.ctx)
	listing, _ := s.peers.Listing()
	if len(listing.Addrs) == 0 || len(listing.Unknown) > 0 {
		unknown := rules.Sighting{Answer: rules.Answer{Outcome: rules.LookupFailed}}
		if err != nil {
			unknown.Answer.Detail = err.Error()
		}
		if facts.MayHideLeader(unknown) {
			return unknown, true
		}
	}
	for _, batch := range s.inBatches(listing.Addrs, s.lastObstacle().Addr) {
		answers := s.prober.Ask(s.ctx, whoLeads(), anyoneAt(batch)...)
		statements := s.prober.Ask(s.ctx, whoRuns(), anyoneAt(rules.KnowALeader(answers))...)
		sightings := rules.Sightings(answers, statements)
		if i := slices.IndexFunc(sightings, facts.MayHideLeader); i >= 0 {
			return sightings[i], true
		}
	}
	return rules.Sighting{}, false
}

// inBatches returns the listed addresses of other processes, in the order in which to ask them. The
// result of the last search comes first and alone, so a process that is held back for hours asks
// one process in each round, not all.
func (s *Startup) inBatches(listed []string, last string) [][]string {
	addrs := slices.DeleteFunc(inFamily(listed, s.peers.Gossip.Advertised()), s.isOwnAddr)
	batches := slices.Collect(slices.Chunk(addrs, slowDials))
	if slices.Contains(addrs, last) {
		batches = slices.Insert(batches, 0, []string{last})
	}
	return batches
}
