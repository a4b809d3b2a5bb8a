//go:build long && linux

package kube

import (
	"testing"
	"time"

	"github.com/godistlock/distlock/tests/kube/history"
	"github.com/godistlock/distlock/tests/kube/plan"
)

func TestRollout(t *testing.T) {
	s := install(t, 3)
	before := s.record()
	f := s.measure(func() { t.Logf("the rollout took %.1f s", s.rollOut().Seconds()) })
	f.wantNo(history.Lost, history.Failed)
	f.wantEvery(anElection, history.Granted)
	f.wantEvery(anElection, history.Worked)
	f.wantCleanStops(3)
	s.wantRecord(before)
}

// Each pod waits for the ticks of its kubelet, so single rollouts vary too much for a comparison.
// The two Deployments take turns, so that other load on the machine delays both. Both are nearly
// idle, because the pods share their processors with the kubelets and the control plane.
func TestRolloutTime(t *testing.T) {
	const replicas, rounds = 8, 5
	bare := newShop(t)
	bare.deploy(replicas, withWorkload(plan.Options{NoLibrary: true, Idle: true}))
	bare.settle()
	s := install(t, replicas, withWorkload(plan.Options{Idle: true}))
	var with, without time.Duration
	f := s.measure(func() {
		for range rounds {
			without += bare.rollOut() / rounds
			bare.settle()
			with += s.rollOut() / rounds
			s.settle()
		}
	})
	f.wantNo(history.Lost, history.Failed)
	ratio := with.Seconds() / without.Seconds()
	t.Logf("a rollout took %.1f s, and %.1f s without the library: %.2f times as long", with.Seconds(), without.Seconds(), ratio)
	if ratio > 1.5 {
		t.Error("want at most 1.5 times")
	}
}

func TestRolloutWithoutLeave(t *testing.T) { rollOutWithoutLeave(t) }

func TestRolloutWithoutLeaveOrProbes(t *testing.T) { rollOutWithoutLeave(t, withoutHooks) }

func rollOutWithoutLeave(t *testing.T, changes ...change) {
	s := install(t, 3, append(changes, withWorkload(plan.Options{NoLeave: true}))...)
	before := s.record()
	f := s.measure(func() { t.Logf("the rollout took %.1f s", s.rollOut().Seconds()) })
	f.wantNo(history.Lost, history.Stopping)
	f.wantEvery(anElection, history.Granted)
	s.wantRecord(before)
}

func TestRolloutsOnStarvedNodes(t *testing.T) {
	const replicas, rounds = 6, 2
	s := newShop(t)
	s.starveNodes(30)
	s.deploy(replicas, withWorkload(plan.Options{Computing: 4, Drain: 3 * time.Second}))
	s.settle()
	s.awaitWork(patience)
	before := s.record()
	f := s.measure(func() {
		for range rounds {
			t.Logf("a rollout took %.1f s", s.rollOut().Seconds())
		}
	})
	f.wantNo(history.Lost)
	f.wantCleanStops(replicas * rounds)
	s.wantRecord(before)
}

// This is the end of a blue-green update. The scheduling delay is 0.3 s, up to which
// docs/deploying.md promises that locks outlast the loss of a leader.
func TestAllVotersStopAtOnce(t *testing.T) {
	const replicas = 6
	s := install(t, replicas, withWorkload(plan.Options{Occupying: 30}))
	before := s.record()
	for _, voter := range s.awaitVoters() {
		s.kubectl("annotate pod " + voter.Name + " controller.kubernetes.io/pod-deletion-cost=-1")
	}
	f := s.measure(func() { s.scale(replicas - 3) })
	f.wantNo(history.Lost)
	f.wantCleanStops(3)
	s.wantRecord(before)
	t.Logf("%d dials", len(f.events.Of(history.Dialed)))
}

// Each rollout begins while the old pods of the one before are still stopping.
func TestFiveRolloutsUnderLoad(t *testing.T) {
	const replicas, rounds = 8, 5
	s := install(t, replicas, withWorkload(plan.Options{Callers: 8, Drain: time.Second}))
	before := s.record()
	f := s.measure(func() {
		for range rounds {
			t.Logf("a rollout took %.1f s", s.rollOut().Seconds())
		}
	})
	f.wantNo(history.Lost, history.Failed)
	f.wantCleanStops(replicas * rounds)
	s.wantRecord(before)
}
