package simulation_test

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/harness/testhook"
	"github.com/godistlock/distlock/internal/wire"
)

// swarmChecker decides which checks apply (see condition), and passes the grants to the history. It
// has the checks that hold only within one cluster. All goroutines may use it.
type swarmChecker struct {
	swarm *swarm

	mu       sync.Mutex // guards the fields below
	broken   []condition
	granting []wire.UUID // the clusters that have granted, in the order of their first grants
	endedBy  condition   // the broken condition that has ended the checks, or ""
	reserved map[keyOfCluster]time.Time
	servers  map[wire.UUID]*servers
	revoked  []distlock.Fence // Revoke was called for them
	greatest distlock.Fence   // of all grants, also after the checks have ended
}

type keyOfCluster struct {
	cluster wire.UUID
	key     string
}

// swarmHold is a lock that a process has received.
type swarmHold struct {
	history *history
	lock    *distlock.Lock
	call    *lockCall // nil for a job
	hold    *hold     // nil if no check applies
	cluster wire.UUID // zero if the lock was lost before its cluster was known
}

// releasing is called before Unlock.
func (h *swarmHold) releasing() {
	if h.hold != nil {
		h.history.releasing(h.hold)
	}
}

func newSwarmChecker(s *swarm) *swarmChecker {
	ch := &swarmChecker{swarm: s, reserved: map[keyOfCluster]time.Time{}, servers: map[wire.UUID]*servers{}}
	if s.plan.expect == 1 {
		ch.breaks(expectIsLargeEnough)
	}
	if s.plan.wallsDiffer {
		ch.breaks(wallClocksAgree)
	}
	return ch
}

// breaks records that the run no longer keeps to c.
func (ch *swarmChecker) breaks(c condition) {
	ch.mu.Lock()
	defer ch.mu.Unlock()
	if !slices.Contains(ch.broken, c) {
		ch.broken = append(ch.broken, c)
	}
}

func (ch *swarmChecker) hasBroken(c condition) bool {
	ch.mu.Lock()
	defer ch.mu.Unlock()
	return slices.Contains(ch.broken, c)
}

// hasEndedChecks reports whether the history gets no more grants.
func (ch *swarmChecker) hasEndedChecks() bool {
	ch.mu.Lock()
	defer ch.mu.Unlock()
	return ch.endedBy != ""
}

func (ch *swarmChecker) hasGranted(cluster wire.UUID) bool {
	ch.mu.Lock()
	defer ch.mu.Unlock()
	return slices.Contains(ch.granting, cluster)
}

// hasGrantedAfter reports whether another cluster has begun to grant after old.
func (ch *swarmChecker) hasGrantedAfter(old wire.UUID) bool {
	return ch.hasGranted(old) && ch.latestCluster() != old
}

func (ch *swarmChecker) greatestFence() distlock.Fence {
	ch.mu.Lock()
	defer ch.mu.Unlock()
	return ch.greatest
}

// latestCluster returns the last cluster that has begun to grant. One must have.
func (ch *swarmChecker) latestCluster() wire.UUID {
	ch.mu.Lock()
	defer ch.mu.Unlock()
	return ch.granting[len(ch.granting)-1]
}

func (ch *swarmChecker) summary() string {
	ch.mu.Lock()
	defer ch.mu.Unlock()
	return fmt.Sprintf("%d clusters have granted%s", len(ch.granting), ifTrue(ch.endedBy != "", "; the checks ended, because this did not hold: "+string(ch.endedBy)))
}

func clusterOf(c *distlock.Cluster) wire.UUID { return testhook.Inspect(c).Node.Identity.ClusterID() }

// granted checks a lock that p has just received.
func (ch *swarmChecker) granted(p *swarmProcess, c claim, asked callStart, lock *distlock.Lock) *swarmHold {
	w := ch.swarm.w
	h := &swarmHold{history: w.history, lock: lock, cluster: clusterOf(p.c)}
	if lock.Err() != nil { // the process may be in another cluster by now
		h.cluster = wire.UUID{}
	}
	ch.mu.Lock()
	defer ch.mu.Unlock()
	if !p.wouldRun() {
		return h
	}
	ch.greatest = max(ch.greatest, lock.Fence())
	if p.host.service == copiedService {
		w.errorf("a copy of the record is in use: m%d has taken %q", p.host.i, lock.Key())
	}
	if !h.cluster.IsZero() && !slices.Contains(ch.granting, h.cluster) {
		ch.beginClusterLocked(h.cluster)
	}
	if ch.hasResumedBlindlyLocked(p, h.cluster) {
		ch.excuseLocked(resumerReachesAll)
	}
	if ch.endedBy != "" || w.t.Failed() {
		return h
	}
	if lock.Key() == keptKey {
		w.note("m%d holds %q with fence %d", p.host.i, keptKey, lock.Fence())
	}
	h.hold = w.history.grantedAs(c, p.host.i, asked, lock)
	if early := time.Until(ch.reserved[keyOfCluster{h.cluster, lock.Key()}]); early > 0 && !h.cluster.IsZero() {
		w.errorf("a reserved key was granted %s early: %v", early, h.hold)
	}
	return h
}

// beginClusterLocked records the first grant of a cluster.
func (ch *swarmChecker) beginClusterLocked(id wire.UUID) {
	s, broken := ch.swarm, ch.broken
	s.w.note("cluster %v grants", id)
	if ch.hasLoneVoterLocked() {
		broken = append(slices.Clone(broken), twoVoters)
	}
	ch.granting = append(ch.granting, id)
	if len(ch.granting) > 1 {
		ch.excuseLocked(broken...)
	}
}

// hasResumedBlindlyLocked reports whether cluster is durable, and grants after a later one although
// a fault may hide that from its leader. That is no excuse for the start of the later one.
func (ch *swarmChecker) hasResumedBlindlyLocked(p *swarmProcess, cluster wire.UUID) bool {
	if cluster.IsZero() || cluster == ch.granting[len(ch.granting)-1] {
		return false
	}
	isHidden := time.Since(ch.swarm.ledger.calmSince()) < time.Duration(ch.swarm.longestTTL.Load())
	return isHidden && testhook.Inspect(p.c).Node.Durability.ExpectsLogs()
}

// excuseLocked ends the checks that depend on broken, unless a witness replaces those conditions.
func (ch *swarmChecker) excuseLocked(broken ...condition) {
	s := ch.swarm
	if s.reliesOnWitness() || s.plan.keepsLocks {
		return
	}
	for _, c := range broken {
		s.allow(c.allowance())
		s.w.history.allowFallingFences()
		if c != wallClocksAgree {
			ch.endedBy = c
		}
	}
}

// hasLoneVoterLocked reports whether a cluster that has granted runs with a single voter. A plan
// cannot know that, because a cluster moves its votes itself.
func (ch *swarmChecker) hasLoneVoterLocked() bool {
	return ch.swarm.plan.voters > 1 && slices.ContainsFunc(ch.swarm.allHosts(), func(h *swarmHost) bool {
		c := h.cluster()
		if c == nil || !slices.Contains(ch.granting, clusterOf(c)) {
			return false
		}
		voters, _ := testhook.Inspect(c).Node.LocalRaft.VoterSet()
		return len(voters) == 1
	})
}

// countsAnswer reports whether the history gets an answer that p has just received. A new cluster
// does not know the locks of an earlier one, so only the latest cluster that has granted counts.
func (ch *swarmChecker) countsAnswer(p *swarmProcess) bool {
	id := clusterOf(p.c)
	ch.mu.Lock()
	defer ch.mu.Unlock()
	return p.wouldRun() && ch.endedBy == "" && slices.Contains(ch.granting, id)
}

// reserve records that the cluster of h must not grant its key again before until.
func (ch *swarmChecker) reserve(h *swarmHold, until time.Time) {
	ch.mu.Lock()
	defer ch.mu.Unlock()
	if h.hold != nil {
		ch.reserved[keyOfCluster{h.cluster, h.lock.Key()}] = until
	}
}

// serversOf returns the comparison of the logs of one cluster. The logs must agree even if the run
// has broken a condition.
func (ch *swarmChecker) serversOf(cluster wire.UUID) *servers {
	ch.mu.Lock()
	defer ch.mu.Unlock()
	if ch.servers[cluster] == nil {
		ch.servers[cluster] = &servers{
			w: ch.swarm.w, stored: map[entryPlace]entryContent{}, before: map[entryPlace]uint64{}, committed: map[uint64]entryContent{},
		}
	}
	return ch.servers[cluster]
}

// stoppedByItself checks that a fault explains the end of a Cluster that nobody has stopped.
func (ch *swarmChecker) stoppedByItself(h *swarmHost, err error) {
	lostItsName := errors.Is(err, distlock.ErrNameTaken) && h.nameClashed.Load()
	lacksProof := errors.Is(err, distlock.ErrInvalid) && h.sawOtherRecord.Load()
	ch.swarm.ledger.noteFault(time.Second, h.replica) // it restarts after that
	switch {
	case lostItsName:
		ch.swarm.allow(nameWasTaken)
	case lacksProof:
		ch.swarm.allow(recordWasWrong)
	case h.disk.mayHaveFailed.Load():
		ch.swarm.allow(diskHasFailed)
	default:
		ch.swarm.w.errorf("%s has stopped without a cause: %v", h.name, err)
	}
}

// lostSession checks that a fault explains why p has lost its session, and with it the lock of h.
func (ch *swarmChecker) lostSession(p *swarmProcess, h *swarmHold) {
	s := ch.swarm
	if !p.wouldRun() || p.wanted.Err() != nil || s.plan.checksLossesItself {
		return
	}
	switch cause := s.ledger.explainLoss(p.host, h.cluster); {
	case s.plan.keepsLocks && p.host.sawOtherRecord.Load():
		s.allow(recordWasWrong)
	case s.plan.keepsLocks:
		s.w.errorf("a lock is lost, although the steps should cost none: %v", h.hold)
	case cause != "":
		s.allow(cause)
	case ch.hasEndedChecks():
		s.allow(secondClusterRan)
	default:
		s.w.errorf("a lock is lost, and no fault explains that: %v", h.hold)
	}
}

// revoking is called before Revoke.
func (ch *swarmChecker) revoking(fence distlock.Fence) {
	ch.mu.Lock()
	defer ch.mu.Unlock()
	ch.revoked = append(ch.revoked, fence)
}

// forced checks that somebody has asked for the end of h.
func (ch *swarmChecker) forced(h *swarmHold) {
	ch.mu.Lock()
	defer ch.mu.Unlock()
	forcesKeys := slices.ContainsFunc(ch.swarm.plan.calls, func(c swarmCall) bool { return c.name == "ForceUnlock" })
	if !forcesKeys && !slices.Contains(ch.revoked, h.lock.Fence()) {
		ch.swarm.w.errorf("Revoke has ended another grant: %v", h.hold)
	}
}

// swarmAnchor is a detached lock that lasts for the whole run.
type swarmAnchor struct {
	cluster wire.UUID
	fence   distlock.Fence
}

// takeAnchor takes the lock that shows at the end whether the cluster has kept its state.
func (s *swarm) takeAnchor() {
	c := s.replicas[0].cluster()
	lock, err := c.Lock(s.w.until(servedWithin), anchorKey, distlock.Detached(24*time.Hour), distlock.Wait(servedWithin))
	if err != nil {
		s.w.fatalf("the anchor: %v", err)
	}
	s.anchor = swarmAnchor{clusterOf(c), lock.Fence()}
}

// checkAnchor checks that the first cluster has kept its anchor. Only Reform or the removal of
// DataDir ends a durable cluster, or without a witness the loss of its directories.
func (s *swarm) checkAnchor() {
	c := s.replicas[0].cluster()
	mayBeReplaced := !s.reliesOnWitness() && (s.shrunk || s.checker.hasEndedChecks())
	staysDurable := s.plan.isDurable() && s.durable
	resumes := staysDurable && !s.reformed && !mayBeReplaced
	mustLast := resumes || s.plan.keepsLocks
	hasEnded := clusterOf(c) != s.anchor.cluster
	switch {
	case s.anchor.fence == 0:
		return
	case hasEnded && !mustLast && s.plan.isDurable():
		s.allow(disksWereGivenUp)
		return
	case hasEnded && !mustLast:
		s.allow(memoryClusterEnds)
		return
	}
	switch err := c.CheckFence(s.w.until(servedWithin), anchorKey, s.anchor.fence); {
	case errors.Is(err, distlock.ErrStaleFence):
		s.w.errorf("an acknowledged grant is lost: %v", err)
	case err != nil:
		s.w.errorf("the anchor: %v", err)
	}
}
