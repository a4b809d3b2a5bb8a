package simulation_test

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// The default times, and a WitnessTimeout that covers an outage of two minutes.
const (
	defaultTTL  = 10 * time.Second
	longTimeout = 3 * time.Minute
)

// podSet is a Deployment with the default times, and with a name that lists all its pods.
type podSet struct {
	witnessed
	template []func(*world.Member) // the settings of the next pod

	mu     sync.Mutex // guards the next two fields
	pods   []*world.Member
	hidden bool // the name lists nothing
}

// deploy starts n pods, and waits until their roles have settled.
func (w witnessed) deploy(n int, template ...func(*podSet, *world.Member)) *podSet {
	w.T.Helper()
	s := &podSet{witnessed: w}
	s.change(template...)
	for range n {
		s.startPod()
	}
	for _, m := range s.all() {
		if !s.becomesReady(m, time.Minute+firstStartWaitOf(m.Config)) {
			w.Fatalf("%s is not ready", m.Config.Name)
		}
	}
	return s
}

// The parts of a template.

func withPeers(s *podSet, m *world.Member) { m.Config.Discover = s.lookUp }

func withStore(store distlock.Witness) func(*podSet, *world.Member) {
	return func(_ *podSet, m *world.Member) { m.Config.Witness = store }
}

func withTimeout(timeout time.Duration) func(*podSet, *world.Member) {
	return func(_ *podSet, m *world.Member) { m.Config.WitnessTimeout = timeout }
}

func withOwnSecret(word string) func(*podSet, *world.Member) {
	return func(_ *podSet, m *world.Member) {
		m.Config.Secret, m.Config.Insecure = strings.Repeat(word+"!", 16), false
	}
}

func withDataDir(_ *podSet, m *world.Member) { world.OnDisk(m) }

// change sets the template of the pods that start from now on.
func (s *podSet) change(template ...func(*podSet, *world.Member)) {
	s.template = nil
	for _, part := range template {
		s.template = append(s.template, func(m *world.Member) { part(s, m) })
	}
}

func (s *podSet) all() []*world.Member {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.pods)
}

func (s *podSet) lookUp(context.Context) (addrs []string, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, m := range s.pods {
		if !s.hidden {
			addrs = append(addrs, m.Config.Bind)
		}
	}
	return addrs, nil
}

func (s *podSet) locked(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
}

func (s *podSet) startPod() *world.Member {
	m := s.NewMember()
	m.Config.SessionTTL = defaultTTL
	world.Restarts(m)
	for _, set := range s.template {
		set(m)
	}
	s.locked(func() { s.pods = append(s.pods, m) })
	m.Start()
	return m
}

func (s *podSet) stopPods(some ...*world.Member) {
	s.T.Helper()
	for _, m := range some {
		s.Succeeds(m.Leave(s.Until(20 * time.Second)))
		s.locked(func() { s.pods = slices.DeleteFunc(s.pods, func(o *world.Member) bool { return o == m }) })
	}
}

// becomesReady asks /readyz each second.
func (s *podSet) becomesReady(m *world.Member, limit time.Duration) bool {
	for end := time.Now().Add(limit); time.Now().Before(end); {
		time.Sleep(time.Second)
		if code, _ := m.Ready(); code == 200 {
			return true
		}
	}
	return false
}

// update replaces each of old, and starts the new pod first.
func (s *podSet) update(old ...*world.Member) {
	s.T.Helper()
	for _, m := range old {
		if next := s.startPod(); !s.becomesReady(next, time.Minute) {
			_, text := next.Ready()
			s.Fatalf("the update stops at %s: %s", next.Config.Name, text)
		}
		s.stopPods(m)
	}
}

// keepsGranting checks for d that m gets a lock at once.
func (s *podSet) keepsGranting(m *world.Member, d time.Duration) {
	s.T.Helper()
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(time.Second / 2) {
		s.run(time.Second, m)
	}
}
