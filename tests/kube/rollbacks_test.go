//go:build long && linux

package kube

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/godistlock/distlock/tests/kube/history"
)

// These scenarios deploy pods that nobody can dial. Package tests/simulation/mistakes covers the
// other settings.

// stallFor is how long a broken release is left alone. A healthy one rolls out well within it.
const stallFor = time.Minute

// advertisingTheNode makes a pod advertise its node's address, where nothing listens.
func advertisingTheNode(c *corev1.Container) {
	hostIP := &corev1.EnvVarSource{FieldRef: &corev1.ObjectFieldSelector{FieldPath: "status.hostIP"}}
	c.Env = append(c.Env,
		corev1.EnvVar{Name: "NODE_IP", ValueFrom: hostIP},
		corev1.EnvVar{Name: "DISTLOCK_ADVERTISE", Value: "$(NODE_IP)" + locksPort},
	)
}

func TestWrongAdvertiseIsRolledBack(t *testing.T) {
	s := install(t, 3)
	old, before := s.pods(), s.record()
	f := s.measure(func() {
		s.deploy(3, advertisingTheNode)
		s.await(patience, func() error {
			p := s.stalledPod(old)
			if text, err := p.page("/startupz"); !strings.Contains(text, p.Status.HostIP+locksPort) {
				return fmt.Errorf("got %q and error %v from %v, want its advertised address", text, err, p)
			}
			return nil
		})
		for began := time.Now(); time.Since(began) < stallFor; time.Sleep(time.Second) {
			s.stalledPod(old)
		}
		s.kubectl("rollout undo deployment/shop")
	})
	for _, p := range s.pods() {
		if !hasPod(old, p.Name) {
			t.Errorf("got %v after the rollback, want only the original pods %v", p, old)
		}
	}
	f.events = f.events.Where(func(e history.Event) bool { return hasPod(old, e.Pod) })
	f.wantNo(history.Lost, history.Failed)
	f.wantEvery(anElection, history.Granted)
	s.wantRecord(before)
}

// stalledPod returns the one pod that an update has added to old, and fails the test if it's ready.
func (s *shop) stalledPod(old []pod) pod {
	s.t.Helper()
	added := slices.DeleteFunc(s.awaitPods(len(old)+1), func(p pod) bool { return hasPod(old, p.Name) })
	if len(added) != 1 || added[0].isReady() {
		s.t.Fatalf("the update has progressed to the new pods %v, want it to stall at one that isn't ready", added)
	}
	return added[0]
}

// No probe can stop a first install: one pod starts a cluster that nobody can join.
func TestWrongAdvertiseIsCorrected(t *testing.T) {
	s := newShop(t)
	s.deploy(3, advertisingTheNode)
	s.await(patience, func() error {
		if len(s.logs.history().Of(history.Granted)) == 0 {
			return errors.New("no pod has started a cluster")
		}
		return nil
	})
	time.Sleep(stallFor)
	s.measure(func() {
		began := time.Now()
		s.deploy(3)
		s.awaitRollout()
		t.Logf("the correction took %.1f s", time.Since(began).Seconds())
	})
	s.awaitVoters()
}
