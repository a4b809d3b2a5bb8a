package swarm

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/bootstrap/protocol"
	"github.com/godistlock/distlock/internal/sim/simhost"
	"github.com/godistlock/distlock/tests/simulation/world"
)

const (
	swarmPollEvery  = 250 * time.Millisecond
	longestJobPause = time.Minute // after runs that have lost their sessions
)

// These limits count from the end of the last fault.
const (
	oneClusterWithin = 15 * time.Second
	fencesRiseWithin = time.Minute // above those of another cluster
)

// recoveryDemands are further checks for a focus that draws only some kinds of faults.
type recoveryDemands struct {
	servedWithin time.Duration // replaces the constant unless it is zero
	mergesInTime bool          // oneClusterWithin does not wait until all processes are served
	mergesFirst  bool          // with a witness, one cluster is left when all are served
	reformsOnce  bool          // the processes name a lost voter, and one Reform is enough
	comparesLogs bool          // the run proves nothing unless it has compared entries and snapshots
}

// CheckEnd checks the recovery, once the last fault is over. The fleet must recover even if the run
// has broken a condition.
func (s *Swarm) CheckEnd() {
	if s.World.T.Failed() {
		return
	}
	s.Witness.heal()
	s.Settle()
	s.Record("the last fault is over")
	calmSince := time.Now()
	if s.Plan.demands.mergesInTime && s.needForOperator() == "" {
		defer time.AfterFunc(oneClusterWithin+s.Plan.DNSLag, s.checkOneCluster).Stop()
	}
	s.AwaitRecovery()
	s.awaitOneLeader()
	s.awaitRisingFences(calmSince.Add(fencesRiseWithin))
	if s.Plan.demands.comparesLogs {
		s.Checker.serversOf(s.Anchor.Cluster).report()
	}
	s.checkAnchor()
	s.resumeJobs()
	s.awaitJobs()
	s.awaitTicks()
	s.work.stop()
	s.awaitFreeKeys()
}

func (s *Swarm) checkOneCluster() {
	if clusters := s.World.Clusters(); len(clusters) > 1 {
		s.World.Errorf("several clusters %s after the last fault: %v", oneClusterWithin, clusters)
	}
}

// awaitOneLeader waits until the Status of each process is ready, and names the same leader.
func (s *Swarm) awaitOneLeader() {
	if !s.eventually(world.ServedWithin, func() bool {
		leaders := map[string]bool{}
		for _, r := range s.Replicas {
			c := r.Cluster()
			if c == nil || !c.Status().Ready {
				return false
			}
			leaders[c.Status().Leader] = true
		}
		return len(leaders) == 1 && !leaders[""]
	}) {
		s.Explain(s.Replicas)
		s.World.Fatalf("the processes do not report one leader within %s", world.ServedWithin)
	}
}

// awaitRisingFences checks that the last cluster overtakes the fences of all others, also of those
// that it has never met. While the history gets the grants, it checks more than that.
func (s *Swarm) awaitRisingFences(deadline time.Time) {
	if !s.Checker.hasEndedChecks() || s.Checker.hasBroken(wallClocksAgree) {
		return
	}
	greatest := s.Checker.greatestFence()
	if !s.eventually(time.Until(deadline), func() bool {
		lock := s.mustLock(s.Replicas[0], lastingRequest(s.work.FreshKey()))
		s.World.Unlock(lock)
		return lock.Fence() > greatest
	}) {
		s.World.Fatalf("the fences stay below %d for %s", greatest, fencesRiseWithin)
	}
}

// recoveryLimit returns the time within which all processes can lock, after any mix of faults.
func (s *Swarm) recoveryLimit() time.Duration {
	if !s.reliesOnWitness() || s.Durable {
		return cmp.Or(s.Plan.demands.servedWithin, world.ServedWithin) + s.Plan.DNSLag
	}
	return s.longest.witnessTimeout + s.longest.TTL + world.TakeoverSlack + s.Plan.DNSLag
}

// needForOperator returns why docs/guarantees.md lets the fleet wait for an operator, or "".
func (s *Swarm) needForOperator() allowance {
	record := s.StoredRecord()
	hasVanished := slices.ContainsFunc(s.AllHosts(), func(h *Host) bool { return h.vanished.Load() })
	switch {
	case s.deadBlockTheRollCall() && record.Vacant() && !record.HasEnded():
		return deadAreListed
	case s.reliesOnWitness() && !s.Durable:
		return ""
	case hasVanished && s.ledger.hasLostMajority(s.Plan.isDurable()):
		return votersAreLost
	case s.reformed:
		return reformWasCalled
	}
	return ""
}

// awaitService waits until all processes can lock, and returns those that cannot in time. The
// operator acts only if the manual demands it, and the fleet has not recovered by itself.
func (s *Swarm) awaitService() (unserved []*world.Replica) {
	record := s.StoredRecord()
	_, unserved = s.Served(s.recoveryLimit())
	for attempt := 0; len(unserved) > 0 && attempt < 4; attempt++ {
		need := s.needForOperator()
		if need == "" {
			break
		}
		s.allow(need)
		if s.Plan.demands.reformsOnce {
			s.checkNeedForReform(unserved)
		}
		if need == deadAreListed {
			s.unlistDead()
		} else if !s.tryRepair(unserved, attempt > 1) {
			s.allow(reformMustWait)
		}
		_, unserved = s.Served(s.recoveryLimit())
	}
	switch {
	case len(unserved) == 0, !s.reliesOnWitness(), s.Durable:
	case record.Cluster.IsZero():
		s.allow(founderMayBeDead)
		_, unserved = s.Served(2 * protocol.DefaultTimeouts().GiveUp)
	}
	return unserved
}

// checkNeedForReform checks that no Reform has been in vain, and that the operator can see which
// process is lost. A process in Join says nothing before its timeout.
func (s *Swarm) checkNeedForReform(waiting []*world.Replica) {
	joined, _ := Split(waiting, func(r *world.Replica) bool { return r.Cluster() != nil })
	switch {
	case s.reformAccepted:
		s.Explain(waiting)
		s.World.Fatalf("not served after Reform: %s", world.Names(waiting))
	case len(joined) > 0 && !slices.ContainsFunc(waiting, s.namesLostVoter):
		s.Explain(waiting)
		s.World.Fatalf("no process names a lost voter")
	}
}

// namesLostVoter reports whether the Status or the last error of r has a voter that has vanished.
func (s *Swarm) namesLostVoter(r *world.Replica) bool {
	said := []string{r.LastProblem()}
	if c := r.Cluster(); c != nil {
		for _, m := range c.Status().Members {
			if m.Role == distlock.Voter && m.State != distlock.Alive {
				said = append(said, m.Addr)
			}
		}
	}
	return slices.ContainsFunc(s.AllHosts(), func(h *Host) bool {
		return h.vanished.Load() && strings.Contains(strings.Join(said, " "), h.Config.Bind)
	})
}

// AwaitRecovery waits until one cluster serves all processes. It follows the runbook meanwhile.
func (s *Swarm) AwaitRecovery() {
	limit := s.recoveryLimit()
	if unserved := s.awaitService(); len(unserved) > 0 {
		more, still := s.Served(world.ServedWithin)
		if len(still) == 0 {
			s.World.Fatalf("served late, %s after the limit of %s: %s", more, limit, world.Names(unserved))
		}
		s.Explain(still)
		s.World.Fatalf("not served within %s: %s", limit+world.ServedWithin, world.Names(still))
	}
	if s.Plan.demands.mergesFirst && s.reliesOnWitness() && len(s.World.Clusters()) > 1 {
		s.World.Fatalf("several clusters, although all processes are served: %v", s.World.Clusters())
	}
	if !s.eventually(oneClusterWithin, func() bool { return len(s.World.Clusters()) == 1 && len(s.World.Running()) == len(s.Replicas) }) {
		s.Explain(s.Replicas)
		s.World.Fatalf("several clusters after %s: %v", oneClusterWithin, s.World.Clusters())
	}
}

// tryRepair does what the errors of the waiting processes advise, and reports whether it acted.
// A process that does not know the voters refuses Reform, unless the call names the lost ones.
func (s *Swarm) tryRepair(waiting []*world.Replica, namesGone bool) bool {
	stuck, _ := Split(waiting, advises("restart this process with an empty DataDir"))
	for _, r := range stuck {
		s.restartEmpty(r)
	}
	s.Settle()
	var gone []string
	for _, r := range s.Created {
		if namesGone && !slices.ContainsFunc(s.Replicas, func(o *world.Replica) bool { return o.Name == r.Name }) {
			gone = append(gone, r.Name)
		}
	}
	advised, others := Split(waiting, advises("Reform"))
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
func (s *Swarm) repeatRefusedFile(r *world.Replica, gone []string) {
	const repeats, answersWithin = 3, 3 * time.Second
	isRefusal := func(l simhost.Line) bool { return strings.Contains(l.String(), "other members are also unreachable") }
	s.World.Logs.Take() // the answers to earlier files
	for range repeats {
		time.Sleep(answersWithin)
		if !slices.ContainsFunc(s.World.Logs.Take(), isRefusal) {
			return
		}
		s.reform(r, gone...)
	}
}

// advises returns a function that reports whether the last error of a replica contains text. An
// operator has only that text too.
func advises(text string) func(*world.Replica) bool {
	return func(r *world.Replica) bool { return strings.Contains(r.LastProblem(), text) }
}

// Explain records what the processes say about their wait.
func (s *Swarm) Explain(some []*world.Replica) {
	for _, r := range some {
		problem := r.LastProblem()
		if c := r.Cluster(); c != nil {
			problem = c.Status().Reason + "; it sees " + world.DescribeMembers(c.Status())
		}
		s.Record("%s: %s", r.Name, problem)
	}
}

// eventually reports whether holds becomes true within limit.
func (s *Swarm) eventually(limit time.Duration, holds func() bool) bool {
	for began := time.Now(); !holds(); time.Sleep(swarmPollEvery) {
		if time.Since(began) >= limit {
			return false
		}
	}
	return true
}

// awaitFreeKeys checks that no request is left behind when the application has stopped.
func (s *Swarm) awaitFreeKeys() {
	var left []distlock.LockInfo
	free := s.eventually(s.longest.TTL+2*longestReservation, func() bool {
		locks, err := s.Replicas[0].Cluster().Locks(s.World.Until(world.ServedWithin), "")
		if err != nil {
			s.World.Fatalf("locks: %v", err)
		}
		left = slices.DeleteFunc(locks, func(l distlock.LockInfo) bool {
			return l.Key == AnchorKey || l.Key == timerKey || strings.Contains(l.Key, "@") // a tick's marker
		})
		return len(left) == 0
	})
	if !free {
		s.World.Fatalf("left behind: %+v", left)
	}
}
