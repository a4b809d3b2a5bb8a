package simulation_test

import (
	"cmp"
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

// These limits count from the end of the last fault.
const (
	servedWithin     = 40 * time.Second // 20 s to replace a lost voter, 10 s to end a session
	recoverWithin    = 20 * time.Second // the same with a short SessionTTL, if no majority was lost
	oneClusterWithin = 15 * time.Second
	fencesRiseWithin = time.Minute     // above those of another cluster
	takeoverSlack    = 5 * time.Second // what a takeover may take beyond WitnessTimeout and SessionTTL
)

// recoveryDemands are further checks for a focus that draws only some kinds of faults.
type recoveryDemands struct {
	servedWithin time.Duration // replaces the constant unless it is zero
	mergesInTime bool          // oneClusterWithin does not wait until all processes are served
	mergesFirst  bool          // with a witness, one cluster is left when all are served
	reformsOnce  bool          // the processes name a lost voter, and one Reform is enough
	comparesLogs bool          // the run proves nothing unless it has compared entries and snapshots
}

// checkEnd checks the recovery, once the last fault is over. The fleet must recover even if the run
// has broken a condition.
func (s *swarm) checkEnd() {
	if s.w.t.Failed() {
		return
	}
	s.witness.heal()
	s.settle()
	s.record("the last fault is over")
	calmSince := time.Now()
	if s.plan.demands.mergesInTime && s.needForOperator() == "" {
		defer time.AfterFunc(oneClusterWithin+s.plan.dnsLag, s.checkOneCluster).Stop()
	}
	s.awaitRecovery()
	s.awaitOneLeader()
	s.awaitRisingFences(calmSince.Add(fencesRiseWithin))
	if s.plan.demands.comparesLogs {
		s.checker.serversOf(s.anchor.cluster).report()
	}
	s.checkAnchor()
	s.resumeJobs()
	s.awaitJobs()
	s.awaitTicks()
	s.work.stop()
	s.awaitFreeKeys()
}

func (s *swarm) checkOneCluster() {
	if clusters := s.w.clusters(); len(clusters) > 1 {
		s.w.errorf("several clusters %s after the last fault: %v", oneClusterWithin, clusters)
	}
}

// awaitOneLeader waits until the Status of each process is ready, and names the same leader.
func (s *swarm) awaitOneLeader() {
	if !s.eventually(servedWithin, func() bool {
		leaders := map[string]bool{}
		for _, r := range s.replicas {
			c := r.cluster()
			if c == nil || !c.Status().Ready {
				return false
			}
			leaders[c.Status().Leader] = true
		}
		return len(leaders) == 1 && !leaders[""]
	}) {
		s.explain(s.replicas)
		s.w.fatalf("the processes do not report one leader within %s", servedWithin)
	}
}

// awaitRisingFences checks that the last cluster overtakes the fences of all others, also of those
// that it has never met. While the history gets the grants, it checks more than that.
func (s *swarm) awaitRisingFences(deadline time.Time) {
	if !s.checker.hasEndedChecks() || s.checker.hasBroken(wallClocksAgree) {
		return
	}
	greatest := s.checker.greatestFence()
	if !s.eventually(time.Until(deadline), func() bool {
		lock := s.mustLock(s.replicas[0], lastingRequest(s.work.freshKey()))
		s.w.unlock(lock)
		return lock.Fence() > greatest
	}) {
		s.w.fatalf("the fences stay below %d for %s", greatest, fencesRiseWithin)
	}
}

// recoveryLimit returns the time within which all processes can lock, after any mix of faults.
func (s *swarm) recoveryLimit() time.Duration {
	if !s.reliesOnWitness() || s.durable {
		return cmp.Or(s.plan.demands.servedWithin, servedWithin) + s.plan.dnsLag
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
	case s.reliesOnWitness() && !s.durable:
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
		if s.plan.demands.reformsOnce {
			s.checkNeedForReform(unserved)
		}
		if need == deadAreListed {
			s.unlistDead()
		} else if !s.tryRepair(unserved, attempt > 1) {
			s.allow(reformMustWait)
		}
		_, unserved = s.served(s.recoveryLimit())
	}
	switch {
	case len(unserved) == 0, !s.reliesOnWitness(), s.durable:
	case record.Cluster.IsZero():
		s.allow(founderMayBeDead)
		_, unserved = s.served(2 * protocol.DefaultTimeouts().GiveUp)
	}
	return unserved
}

// checkNeedForReform checks that no Reform has been in vain, and that the operator can see which
// process is lost. A process in Join says nothing before its timeout.
func (s *swarm) checkNeedForReform(waiting []*replica) {
	joined, _ := split(waiting, func(r *replica) bool { return r.cluster() != nil })
	switch {
	case s.reformAccepted:
		s.explain(waiting)
		s.w.fatalf("not served after Reform: %s", names(waiting))
	case len(joined) > 0 && !slices.ContainsFunc(waiting, s.namesLostVoter):
		s.explain(waiting)
		s.w.fatalf("no process names a lost voter")
	}
}

// namesLostVoter reports whether the Status or the last error of r has a voter that has vanished.
func (s *swarm) namesLostVoter(r *replica) bool {
	said := []string{r.lastProblem()}
	if c := r.cluster(); c != nil {
		for _, m := range c.Status().Members {
			if m.Role == distlock.Voter && m.State != distlock.Alive {
				said = append(said, m.Addr)
			}
		}
	}
	return slices.ContainsFunc(s.allHosts(), func(h *swarmHost) bool {
		return h.vanished.Load() && strings.Contains(strings.Join(said, " "), h.cfg.Bind)
	})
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
	if s.plan.demands.mergesFirst && s.reliesOnWitness() && len(s.w.clusters()) > 1 {
		s.w.fatalf("several clusters, although all processes are served: %v", s.w.clusters())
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
			s.reformAccepted = true
			if len(gone) > 0 {
				s.repeatRefusedFile(r, gone)
			}
			return true
		}
	}
	return len(stuck) > 0
}

// repeatRefusedFile writes the file "reform" again if the log of r asks for that. Reform with names
// refuses while another member is silent, and each member that restarts after a failed Join is
// silent for a moment. Only the log has the answer to a file.
func (s *swarm) repeatRefusedFile(r *replica, gone []string) {
	const repeats, answersWithin = 3, 3 * time.Second
	isRefusal := func(l logLine) bool { return strings.Contains(l.String(), "other members are also unreachable") }
	s.w.logs.take() // the answers to earlier files
	for range repeats {
		time.Sleep(answersWithin)
		if !slices.ContainsFunc(s.w.logs.take(), isRefusal) {
			return
		}
		s.reform(r, gone...)
	}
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

// awaitFreeKeys checks that no request is left behind when the application has stopped.
func (s *swarm) awaitFreeKeys() {
	var left []distlock.LockInfo
	free := s.eventually(s.longest.ttl+2*longestReservation, func() bool {
		locks, err := s.replicas[0].cluster().Locks(s.w.until(servedWithin), "")
		if err != nil {
			s.w.fatalf("locks: %v", err)
		}
		left = slices.DeleteFunc(locks, func(l distlock.LockInfo) bool {
			return l.Key == anchorKey || l.Key == timerKey || strings.Contains(l.Key, "@") // a tick's marker
		})
		return len(left) == 0
	})
	if !free {
		s.w.fatalf("left behind: %+v", left)
	}
}
