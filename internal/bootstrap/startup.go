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
	"github.com/godistlock/distlock/internal/bootstrap/witnessio"
)

// A startup probe that waits for the locks would keep the application down during their outage. One
// that always passes would let a broken update replace a working cluster.
//
// This file looks for evidence that the locks are down. rules/startup.go decides.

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
}

// Pass records that the process is ready.
func (s *Startup) Pass() { s.passed.Store(true) }

// HasPassed reports whether the process has been ready, or has found the locks down.
func (s *Startup) HasPassed() bool { return s.passed.Load() }

// Check returns nil if the application may start, and otherwise the reason. It does not block. Only
// its first call begins to watch the listed addresses, so an unused route costs no dial.
func (s *Startup) Check() error {
	verdict := s.decide(s.gather())
	if s.HasPassed() {
		return nil
	}
	if s.watching.CompareAndSwap(false, true) {
		s.host.Go(s.watch)
	}
	return errors.New(advice.HeldBack(verdict, s.lastObstacle()))
}

// decide returns the verdict on facts, and carries it out.
func (s *Startup) decide(facts rules.Startup) rules.StartupVerdict {
	verdict := facts.Verdict()
	if verdict == rules.LocksAreDown && s.passed.CompareAndSwap(false, true) {
		s.cfg.Logger.Info("startupz passes although this process is not ready, because the locks are down")
	}
	return verdict
}

// gather returns the facts without LeaderlessFor, which only watch knows.
func (s *Startup) gather() rules.Startup {
	facts := rules.Startup{HasLeader: s.peers.EverConnected() && s.contact.LeaderLostAt().IsZero()}
	facts.AwaitsGraceEnd = s.grace.Status().End.After(time.Now())
	if !s.witness.IsConfigured() {
		return facts
	}
	f := s.witness.Facts()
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
	return facts
}

// watch asks the listed addresses whenever the verdict depends on them. It blocks until the
// application may start, or the node stops.
func (s *Startup) watch() {
	var leaderlessSince time.Time // zero unless the last round has shown no leader
	for !s.HasPassed() {
		began := time.Now()
		facts := s.gather()
		isLeaderless := s.decide(facts) == rules.AwaitAddresses && s.showsNoLeader(facts)
		switch {
		case !isLeaderless:
			leaderlessSince = time.Time{}
		case leaderlessSince.IsZero():
			leaderlessSince = time.Now()
		default:
			facts.LeaderlessFor = began.Sub(leaderlessSince)
			s.decide(facts)
		}
		if base.Sleep(s.ctx, base.RefreshInterval, nil) != nil {
			return
		}
	}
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

// findObstacle returns a listed address that may hide a leader. It tries the last such address
// first, so a process that is held back for hours asks one process in each round, not all.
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
	addrs := slices.DeleteFunc(inFamily(listing.Addrs, s.peers.Gossip.Advertised()), s.isOwnAddr)
	batches := slices.Collect(slices.Chunk(addrs, slowDials))
	if last := s.lastObstacle().Addr; slices.Contains(addrs, last) {
		batches = slices.Insert(batches, 0, []string{last})
	}
	for _, batch := range batches {
		answers := s.prober.Ask(s.ctx, whoLeads(), anyoneAt(batch)...)
		statements := s.prober.Ask(s.ctx, whoRuns(), anyoneAt(rules.KnowALeader(answers))...)
		sightings := rules.Sightings(answers, statements)
		if i := slices.IndexFunc(sightings, facts.MayHideLeader); i >= 0 {
			return sightings[i], true
		}
	}
	return rules.Sighting{}, false
}
