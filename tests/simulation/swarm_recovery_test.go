package simulation_test

import (
	"slices"
	"strings"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/bootstrap/protocol"
)

const (
	swarmPollEvery  = 250 * time.Millisecond
	longestJobPause = time.Minute // after runs that have lost their sessions
)

// checkEnd checks the recovery, once the last fault is over. The fleet must recover even if the run
// has broken a condition.
func (s *swarm) checkEnd() {
	if s.w.t.Failed() {
		return
	}
	s.witness.heal()
	s.settle()
	s.record("the last fault is over")
	s.awaitRecovery()
	s.checkAnchor()
	s.resumeJobs()
	s.awaitJobs()
	s.work.stop()
	s.awaitFreeKeys()
}

// recoveryLimit returns the time within which all processes can lock, after any mix of faults.
func (s *swarm) recoveryLimit() time.Duration {
	if !s.plan.hasWitness() || s.durable {
		return servedWithin + s.plan.dnsLag
	}
	return s.longest.witnessTimeout + s.longest.ttl + takeoverSlack + s.plan.dnsLag
}

// needForOperator returns why docs/guarantees.md lets the fleet wait for an operator, or "".
func (s *swarm) needForOperator() allowance {
	record := s.storedRecord()
	hasVanished := slices.ContainsFunc(s.allHosts(), func(h *swarmHost) bool { return h.vanished.Load() })
	switch {
	case s.deadBlockTheRollCall() && record.Vacant() && !record.HasEnded():
		return deadAreListed
	case s.plan.hasWitness() && !s.durable:
		return ""
	case hasVanished && s.ledger.hasLostMajority(s.plan.isDurable()):
		return votersAreLost
	case s.reformed:
		return reformWasCalled
	}
	return ""
}

// awaitService waits until all processes can lock, and returns those that cannot in time. The
// operator acts only if the manual demands it, and the fleet has not recovered by itself.
func (s *swarm) awaitService() (unserved []*replica) {
	record := s.storedRecord()
	_, unserved = s.served(s.recoveryLimit())
	for attempt := 0; len(unserved) > 0 && attempt < 4; attempt++ {
		need := s.needForOperator()
		if need == "" {
			break
		}
		s.allow(need)
		if need == deadAreListed {
			s.unlistDead()
		} else if !s.tryRepair(unserved, attempt > 1) {
			s.allow(reformMustWait)
		}
		_, unserved = s.served(s.recoveryLimit())
	}
	switch {
	case len(unserved) == 0, !s.plan.hasWitness(), s.durable:
	case record.Cluster.IsZero():
		s.allow(founderMayBeDead)
		_, unserved = s.served(2 * protocol.DefaultTimeouts().GiveUp)
	}
	return unserved
}

// awaitRecovery waits until one cluster serves all processes. It follows the runbook meanwhile.
func (s *swarm) awaitRecovery() {
	limit := s.recoveryLimit()
	if unserved := s.awaitService(); len(unserved) > 0 {
		more, still := s.served(servedWithin)
		if len(still) == 0 {
			s.w.fatalf("served late, %s after the limit of %s: %s", more, limit, names(unserved))
		}
		s.explain(still)
		s.w.fatalf("not served within %s: %s", limit+servedWithin, names(still))
	}
	if !s.eventually(oneClusterWithin, func() bool { return len(s.w.clusters()) == 1 && len(s.w.running()) == len(s.replicas) }) {
		s.explain(s.replicas)
		s.w.fatalf("several clusters after %s: %v", oneClusterWithin, s.w.clusters())
	}
}

// tryRepair does what the errors of the waiting processes advise, and reports whether it acted.
// A process that does not know the voters refuses Reform, unless the call names the lost ones.
func (s *swarm) tryRepair(waiting []*replica, namesGone bool) bool {
	stuck, _ := split(waiting, advises("restart this process with an empty DataDir"))
	for _, r := range stuck {
		s.restartEmpty(r)
	}
	s.settle()
	var gone []string
	for _, r := range s.created {
		if namesGone && !slices.ContainsFunc(s.replicas, func(o *replica) bool { return o.name == r.name }) {
			gone = append(gone, r.name)
		}
	}
	advised, others := split(waiting, advises("Reform"))
	for _, r := range append(advised, others...) {
		if s.reform(r, gone...) {
			return true
		}
	}
	return len(stuck) > 0
}

// advises returns a function that reports whether the last error of a replica contains text. An
// operator has only that text too.
func advises(text string) func(*replica) bool {
	return func(r *replica) bool { return strings.Contains(r.lastProblem(), text) }
}

// explain records what the processes say about their wait.
func (s *swarm) explain(some []*replica) {
	for _, r := range some {
		problem := r.lastProblem()
		if c := r.cluster(); c != nil {
			problem = c.Status().Reason + "; it sees " + describeMembers(c.Status())
		}
		s.record("%s: %s", r.name, problem)
	}
}

// eventually reports whether holds becomes true within limit.
func (s *swarm) eventually(limit time.Duration, holds func() bool) bool {
	for began := time.Now(); !holds(); time.Sleep(swarmPollEvery) {
		if time.Since(began) >= limit {
			return false
		}
	}
	return true
}

// awaitJobs waits until all jobs run.
func (s *swarm) awaitJobs() {
	keys, ticks, wantsTick := 0, s.work.ticks.Load(), false
	for _, job := range s.plan.jobs {
		keys += job.keys
		// A process whose clock was ahead has run the ticks of the future already.
		wantsTick = wantsTick || job.keys == 0 && !s.checker.hasBroken(wallClocksAgree)
	}
	limit := longestJobPause + s.longest.ttl + evenWithin
	if !s.eventually(limit, func() bool {
		return int(s.work.runningJobs.Load()) == keys && (!wantsTick || s.work.ticks.Load() > ticks)
	}) {
		s.w.fatalf("the jobs do not run within %s: %d of %d keys, %d ticks", limit, s.work.runningJobs.Load(), keys, s.work.ticks.Load()-ticks)
	}
}

// awaitFreeKeys checks that no request is left behind when the application has stopped.
func (s *swarm) awaitFreeKeys() {
	var left []distlock.LockInfo
	free := s.eventually(s.longest.ttl+2*longestReservation, func() bool {
		locks, err := s.replicas[0].cluster().Locks(s.w.until(servedWithin), "")
		if err != nil {
			s.w.fatalf("locks: %v", err)
		}
		left = slices.DeleteFunc(locks, func(l distlock.LockInfo) bool {
			return l.Key == anchorKey || l.Key == timerKey || strings.HasPrefix(l.Key, "cron@")
		})
		return len(left) == 0
	})
	if !free {
		s.w.fatalf("left behind: %+v", left)
	}
}
