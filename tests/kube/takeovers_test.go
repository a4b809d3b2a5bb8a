//go:build long && linux

package kube

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/godistlock/distlock/tests/kube/history"
)

// These scenarios lose the majority. With TestAPIServerOutage, they show the costs of a failure in
// docs/guarantees.md.

const (
	goalIfEnded  = 25 * time.Second // Kubernetes knows that the processes have ended
	goalIfSilent = 35 * time.Second // it does not, so the default WitnessTimeout must pass
)

// The account goes first, so the pods cannot record their end.
func TestReinstall(t *testing.T) {
	s := installOnAllNodes(t, 3)
	old := s.pods()
	f := s.measure(func() {
		files := fmt.Sprintf("-f %[1]slocks.yaml -f %[1]sdeployment.yaml", examples)
		s.kubectl("delete " + files)
		s.awaitPods(0)
		s.kubectl("apply " + files)
	})
	f.wantRecovery(goalIfEnded, f.firstStart(old))
}

// The old processes outlive their Pod objects by seconds. Successors that start at once may still
// get their votes, so one round delays them, as the pull of an image does.
func TestAllPodsDeletedByForce(t *testing.T) {
	s := installOnAllNodes(t, 3)
	for _, late := range []bool{true, false} {
		t.Logf("the successors start late: %v", late)
		old := s.pods()
		f := s.measure(func() {
			if late {
				s.kubectl("cordon " + nodes)
				defer s.kubectl("uncordon " + nodes)
			}
			s.kubectl("delete pod --all --force --grace-period=0")
			time.Sleep(sessionTTL) // until the old processes grant no more
		})
		f.wantRecovery(goalIfEnded, f.firstStart(old))
		t.Logf("%d takeovers so far", s.record().Takeovers)
	}
}

func TestCrashLoopIsRepaired(t *testing.T) { repairCrashLoop(t, 1500*time.Millisecond, goalIfEnded) }

// Kubernetes gives its times in whole seconds. So it cannot show the end of a process that dies in
// the second of its start.
func TestFastCrashLoopIsRepaired(t *testing.T) { repairCrashLoop(t, 0, goalIfSilent) }

// repairCrashLoop updates pods whose processes each crash soon after lifetime.
func repairCrashLoop(t *testing.T, lifetime, goal time.Duration) {
	const untilRepair = 45 * time.Second // three crashes, with the kubelet's backoff
	s := installOnAllNodes(t, 3)
	old := s.pods()
	lastCrash := map[int]time.Time{} // by the number of takeovers before it
	crash := func() {
		if killProgramAfter(lifetime, shopProgram, old...) {
			lastCrash[s.record().Takeovers] = time.Now()
		}
	}
	f := s.measure(func() {
		for began := time.Now(); time.Since(began) < untilRepair; time.Sleep(500 * time.Millisecond) {
			crash()
		}
		s.kubectl("set resources deployment/shop --limits=memory=512Mi")
		s.await(witnessTimeout+patience, func() error {
			crash()
			if slices.ContainsFunc(s.pods(), func(p pod) bool { return hasPod(old, p.Name) }) {
				return errors.New("the update has not replaced all crashing pods")
			}
			return nil
		})
	})
	// An old pod that restarts can get a vote in the new cluster, and end that one with its next
	// crash. The promised time counts from the last failure before a takeover.
	since := f.firstStart(old)
	for takeovers := range s.record().Takeovers {
		if at := lastCrash[takeovers]; at.After(since) {
			untilCrash := f
			untilCrash.to = at
			untilCrash.wantRecovery(goal, since)
			since = at
		}
	}
	f.wantRecovery(goal, since)
}

// A new sandbox has another network namespace, so the kernel cannot prove the old process's end.
func TestTwoVotersGetNewSandboxes(t *testing.T) {
	s := installOnAllNodes(t, 3)
	voters := s.awaitVoters()
	victims := voters[:2]
	if led := s.logs.history().Of(history.Led); !hasPod(victims, led[len(led)-1].Pod) {
		victims[1] = voters[2] // so client-go loses its leader too
	}
	f := s.measure(func() {
		killProgram(sandboxProgram, victims...)
		killProgram(shopProgram, victims...)
	})
	f.wantRecovery(goalIfEnded, f.from)
	s.wantTakeovers(1)
	for _, p := range s.pods() {
		if slices.ContainsFunc(victims, func(v pod) bool { return v.Status.PodIP == p.Status.PodIP }) {
			t.Errorf("%v has kept its sandbox", p)
		}
	}
}

// This is the end of a blue-green update that kills the old pods.
func TestAllVotersDieAtOnce(t *testing.T) {
	s := installOnAllNodes(t, 6)
	voters := s.awaitVoters()
	f := s.measure(func() { s.destroy(voters...) })
	f.wantRecovery(goalIfEnded, f.from)
	s.wantTakeovers(1)
}

// The last drain leaves three pods on two nodes. The leader then lowers WitnessTimeout, which
// counts only when the leases of the long one have ended.
func TestNodeWithTwoVotersDies(t *testing.T) {
	s := installOnAllNodes(t, 3)
	t.Cleanup(func() { s.kubectl("uncordon " + nodes) })
	s.measure(func() {
		for node := range strings.FieldsSeq(nodes) {
			s.kubectl("drain " + node + " --timeout=" + patience.String())
			s.settle()
			s.kubectl("uncordon " + node)
		}
	}).wantNo(history.Lost)
	drained := time.Now()
	s.awaitTimeout(defaultTimeout, witnessTimeout+patience)
	t.Logf("the record has the default timeout %.0f s after the last drain", time.Since(drained).Seconds())

	victims := fullestNode(s.awaitVoters())
	if len(victims) != 2 {
		t.Fatalf("the drains have left %v on one node; want two pods", victims)
	}
	f := s.measure(func() {
		s.withoutNode(victims[0].Spec.NodeName, func() { time.Sleep(goalIfSilent + anElection) })
	})
	f.wantRecovery(goalIfSilent, f.from)
	s.wantTakeovers(1)
}
