//go:build long && linux

package kube

import (
	"strings"
	"testing"
	"time"

	"github.com/godistlock/distlock/tests/kube/history"
)

// The leader dies first, so its successor has less than 5 s to move the vote.
func TestTwoVotersDie(t *testing.T) {
	s := install(t, 8)
	before := s.record()
	voters := s.awaitVoters()
	f := s.measure(func() {
		s.destroy(voters[0])
		time.Sleep(5 * time.Second)
		s.destroy(voters[1])
		time.Sleep(sessionTTL) // a lock would be lost only now
	})
	f.wantNo(history.Lost)
	f.wantEvery(anElection, history.Granted)
	s.wantRecord(before)
}

// Without a Platform, the outage lasts long enough to look at it.
func TestPodsServeWhileLocksAreDown(t *testing.T) {
	s := installWithoutPlatform(t)
	voters := s.awaitVoters()
	f := s.measure(func() {
		s.destroy(voters[:2]...)
		died := time.Now()
		s.scale(4)
		pods := s.settle()
		took := time.Since(died)
		t.Logf("all pods are ready after %.1f s", took.Seconds())
		if limit := 30 * time.Second; took > limit {
			t.Errorf("want at most %v", limit)
		}
		for _, p := range pods {
			if answer, err := p.order(); !strings.Contains(answer, "try again later") {
				t.Errorf("%v should answer that it has no locks: %q, %v", p, answer, err)
			}
		}
		ready := s.kubectl("get endpointslices -l kubernetes.io/service-name=shop -o jsonpath={..conditions.ready}")
		if strings.Count(ready, "true") != len(pods) {
			t.Errorf("customers should reach all pods, but the endpoints' readiness is %q", ready)
		}
	})
	f.wantEvery(witnessTimeout+sessionTTL+anElection, history.Granted)
	s.wantTakeovers(1)
}

func TestAPIServerOutage(t *testing.T) {
	const outage = 2 * time.Minute
	s := installOnAllNodes(t, 3)
	before := s.record()
	f := s.measure(func() { s.withoutAPIServer(func() { time.Sleep(outage) }) })
	f.wantNo(history.Lost, history.Failed)
	f.wantEvery(anElection, history.Granted)
	f.wantEvery(anElection, history.Worked)
	s.wantRecord(before)
	if f.gap(history.Led) < outage/2 {
		t.Error("client-go has kept its leader, so the API server was not down")
	}
}

func TestDeploymentHealsItself(t *testing.T) {
	const (
		takeover = 3*sessionTTL + 5*time.Second // the default WitnessTimeout, SessionTTL and a margin
		podStart = 5 * time.Second
	)
	s := newShop(t)
	s.deploy(1)
	s.sell(s.settle()...)
	s.scale(3)
	s.sell(s.settle()...)

	t.Log("two of three pods die")
	voters := s.awaitVoters()
	s.measure(func() { s.destroy(voters[1:]...) }).wantEvery(takeover, history.Granted)
	s.wantTakeovers(1)

	t.Log("scale to one replica, and update it")
	s.measure(func() {
		s.scale(1)
		s.settle()
		s.rollOut()
	}).wantNo(history.Lost)
	s.wantTakeovers(1)

	t.Log("the only pod dies")
	s.measure(func() { s.destroy(s.pods()...) }).wantEvery(podStart+takeover, history.Granted)
	s.wantTakeovers(2)

	t.Log("scale to zero and back")
	s.scale(0)
	s.settle()
	s.measure(func() { s.scale(1) })
	s.wantTakeovers(2)
}
