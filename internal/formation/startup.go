package formation

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/formation/advice"
	"github.com/godistlock/distlock/internal/formation/grace"
	"github.com/godistlock/distlock/internal/formation/probe"
	"github.com/godistlock/distlock/internal/formation/rules"
	"github.com/godistlock/distlock/internal/formation/self"
	"github.com/godistlock/distlock/internal/formation/witness"
	"github.com/godistlock/distlock/internal/formation/witness/record"
)

// A startup probe that waits for locking to work would keep the application down during a lock
// outage. One that always passes would let a broken rollout replace a working cluster.
//
// This file looks for evidence that locking is down anyway, or that nobody can dial the leader.
// rules/startup.go makes the decision.

// Startup decides whether the application may start. Once it has passed it never fails again, just
// as an orchestrator stops running a startup probe after the first success.
type Startup struct {
	self.Env
	contact *self.LeaderContact
	grace   *grace.Gate
	prober  *probe.Prober
	witness *witness.Witness

	passed   atomic.Bool
	watching atomic.Bool

	mu       sync.Mutex     // guards obstacle
	obstacle rules.Sighting // the last seed address where we couldn't rule out a leader, or zero

	// leaderAt is the seed address at which we last found a leader that can't be dialed at its
	// advertised address. Only watch uses it.
	leaderAt string
}

// Pass lets the application start. Call it once the process is ready. If the leader has to confirm
// that it can dial this process, wait for that confirmation too.
func (s *Startup) Pass() { s.passed.Store(true) }

// HasPassed reports whether the application may start.
func (s *Startup) HasPassed() bool { return s.passed.Load() }

// Check returns nil if the application may start, and otherwise the reason. It does not block. The
// first failed call starts probing the seed list in the background, so a process that has no
// startup probe makes no extra dials.
func (s *Startup) Check() error {
	facts, seen := s.gather()
	verdict := s.decide(facts)
	if s.HasPassed() {
		return nil
	}
	if s.watching.CompareAndSwap(false, true) {
		s.Host.Go(s.watch)
	}
	if verdict == rules.AwaitFirstStart {
		return errors.New(advice.HeldBackByFirstStart)
	}
	return errors.New(advice.HeldBack(verdict, s.lastObstacle(), seen))
}

// decide returns the startup verdict, and marks startup as passed if the application may start even
// though this process isn't ready.
func (s *Startup) decide(facts rules.Startup) rules.StartupVerdict {
	verdict := facts.Verdict()
	switch {
	case verdict == rules.LocksAreDown && s.passed.CompareAndSwap(false, true):
		s.Config.Logger.Info("startupz passes although this process is not ready, because the locks are down")
	case verdict == rules.LeaderIsUndialable && s.passed.CompareAndSwap(false, true):
		s.Config.Logger.Warn("startupz passes although this process is not ready, because the cluster's only voter cannot be dialed "+
			"at the address that it advertises; replace it with a process that has the right Advertise", "leader", s.leaderAt)
	}
	return verdict
}

// gather returns the inputs for deciding whether the application may start, and the witness record
// that they are based on. It leaves LeaderlessFor and UndialableFor zero, because Startup.watch
// measures those.
func (s *Startup) gather() (rules.Startup, record.ObservedRecord) {
	facts := rules.Startup{HasLeader: s.Peers.EverConnected() && s.contact.LeaderLostAt().IsZero()}
	grace := s.grace.Status()
	facts.AwaitsGraceEnd, facts.HasUnknownLocks = grace.End.After(time.Now()), grace.HasUnknownLocks
	if !s.witness.IsConfigured() {
		return facts, record.ObservedRecord{}
	}
	f := s.witness.Facts()
	facts.Servers = len(f.Seen.Servers)
	facts.AwaitsNotice = f.WaitReason() == record.ForNotice
	facts.HeartbeatInterval = f.Seen.WriterInterval(f.Timeout())
	// No leader can write a heartbeat during a witness outage, so only count the time since the
	// witness last recovered.
	facts.NoHeartbeatFor = min(f.Seen.UnchangedFor(), f.Seen.At.Sub(f.Seen.WorksSince))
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

// watch probes the seed list whenever the responses could decide whether the application may start.
// It blocks until the application may start or the node stops.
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
		if base.Sleep(s.Ctx, base.RefreshInterval, nil) != nil {
			return
		}
	}
}

// streak measures how long a condition has held in consecutive rounds of watch.
type streak struct {
	since time.Time // when the streak's first round finished; zero if there is no streak
}

// note records the result of the round that just finished, and returns the streak's duration.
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

// canDialItself reports whether this process can reach itself at its advertised address.
func (s *Startup) canDialItself() bool {
	return s.prober.AskAt(s.Ctx, probe.ForIdentity(), s.Config.Addr).Welcome.Instance == s.Config.Instance
}

// showsUndialableLeader reports whether the only server in record is unreachable at its advertised
// address, but responds as the leader at a seed address.
func (s *Startup) showsUndialableLeader(record record.Record) bool {
	server := record.Servers[0]
	advertised := s.prober.Ask(s.Ctx, probe.ForLeader(), rules.Target{Addr: server.Addr, Server: server.ID})[0]
	if advertised.Outcome == rules.Accepted {
		return false
	}
	listed, _ := s.Peers.LookUpSeeds(s.Ctx) // ignore the error: gossip's own lookups log it
	if advertised.Outcome == rules.OtherSecret && slices.Contains(listed, server.Addr) {
		return false // our secret would be rejected at every address, so skip the probes
	}
	listed = slices.DeleteFunc(slices.Clone(listed), func(addr string) bool { return addr == server.Addr })
	for _, batch := range s.inBatches(listed, s.leaderAt) {
		for _, answer := range s.prober.Ask(s.Ctx, probe.ForLeader(), probe.AnyoneAt(batch)...) {
			if answer.LeadsOpenCluster() && answer.Leader.Cluster == record.Cluster {
				s.leaderAt = answer.Addr
				return true
			}
		}
	}
	return false
}

// showsNoLeader probes the seed list and reports whether it rules out a working leader.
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

// findObstacle returns a seed address whose response, or lack of one, doesn't rule out a leader.
func (s *Startup) findObstacle(facts rules.Startup) (_ rules.Sighting, found bool) {
	_, err := s.Peers.LookUpSeeds(s.Ctx)
	seeds, _ := s.Peers.SeedList()
	if len(seeds.Addrs) == 0 || len(seeds.Unknown) > 0 {
		unknown := rules.Sighting{Answer: rules.ProbeResult{Outcome: rules.LookupFailed}}
		if err != nil {
			unknown.Answer.Detail = err.Error()
		}
		if facts.MayHideLeader(unknown) {
			return unknown, true
		}
	}
	for _, batch := range s.inBatches(seeds.Addrs, s.lastObstacle().Addr) {
		answers := s.prober.Ask(s.Ctx, probe.ForLeader(), probe.AnyoneAt(batch)...)
		statements := s.prober.Ask(s.Ctx, probe.ForTakeover(), probe.AnyoneAt(rules.KnowALeader(answers))...)
		sightings := rules.Sightings(answers, statements)
		if i := slices.IndexFunc(sightings, facts.MayHideLeader); i >= 0 {
			return sightings[i], true
		}
	}
	return rules.Sighting{}, false
}

// inBatches splits the other processes' seed addresses into batches, in probing order. The first
// batch holds only the address at which the previous search stopped, if that address is still
// listed. If nothing has changed, the search stops there again, so a process that waits for hours
// probes just one address per round.
func (s *Startup) inBatches(listed []string, last string) [][]string {
	addrs := slices.DeleteFunc(probe.InFamily(listed, s.Peers.Gossip.Advertised()), s.IsOwnAddr)
	batches := slices.Collect(slices.Chunk(addrs, probe.SlowDials))
	if slices.Contains(addrs, last) {
		batches = slices.Insert(batches, 0, []string{last})
	}
	return batches
}
