package simulation_test

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/godistlock/distlock"
)

// The default times, and a WitnessTimeout that covers an outage of two minutes.
const (
	defaultTTL     = 10 * time.Second
	defaultTimeout = 2 * defaultTTL
	longTimeout    = 3 * time.Minute
)

// podSet is a Deployment with the default times, and with a name that lists all its pods.
type podSet struct {
	witnessed
	template []func(*member) // the settings of the next pod

	mu     sync.Mutex // guards the next two fields
	pods   []*member
	hidden bool // the name lists nothing
}

// deploy starts n pods, and waits until their roles have settled.
func (w witnessed) deploy(n int, template ...func(*podSet, *member)) *podSet {
	w.t.Helper()
	s := &podSet{witnessed: w}
	s.change(template...)
	for range n {
		s.startPod()
	}
	for _, m := range s.all() {
		if !s.becomesReady(m, time.Minute) {
			w.fatalf("%s is not ready", m.cfg.Name)
		}
	}
	return s
}

// The parts of a template.

func withPeers(s *podSet, m *member) { m.cfg.Discover = s.lookUp }

func withStore(store distlock.Witness) func(*podSet, *member) {
	return func(_ *podSet, m *member) { m.cfg.Witness = store }
}

func withTimeout(timeout time.Duration) func(*podSet, *member) {
	return func(_ *podSet, m *member) { m.cfg.WitnessTimeout = timeout }
}

func withOwnSecret(word string) func(*podSet, *member) {
	return func(_ *podSet, m *member) { m.cfg.Secret, m.cfg.Insecure = strings.Repeat(word, 32), false }
}

func withDataDir(_ *podSet, m *member) { onDisk(m) }

// change sets the template of the pods that start from now on.
func (s *podSet) change(template ...func(*podSet, *member)) {
	s.template = nil
	for _, part := range template {
		s.template = append(s.template, func(m *member) { part(s, m) })
	}
}

func (s *podSet) all() []*member {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.pods)
}

func (s *podSet) lookUp(context.Context) (addrs []string, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, m := range s.pods {
		if !s.hidden {
			addrs = append(addrs, m.cfg.Bind)
		}
	}
	return addrs, nil
}

func (s *podSet) locked(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
}

func (s *podSet) startPod() *member {
	m := s.newMember()
	m.cfg.SessionTTL = defaultTTL
	restarts(m)
	for _, set := range s.template {
		set(m)
	}
	s.locked(func() { s.pods = append(s.pods, m) })
	m.callStart()
	return m
}

func (s *podSet) stopPods(some ...*member) {
	s.t.Helper()
	for _, m := range some {
		s.succeeds(m.leave(s.until(20 * time.Second)))
		s.locked(func() { s.pods = slices.DeleteFunc(s.pods, func(o *member) bool { return o == m }) })
	}
}

// becomesReady asks /readyz each second.
func (s *podSet) becomesReady(m *member, limit time.Duration) bool {
	for end := time.Now().Add(limit); time.Now().Before(end); {
		time.Sleep(time.Second)
		if code, _ := m.ready(); code == 200 {
			return true
		}
	}
	return false
}

// update replaces each of old, and starts the new pod first.
func (s *podSet) update(old ...*member) {
	s.t.Helper()
	for _, m := range old {
		if next := s.startPod(); !s.becomesReady(next, time.Minute) {
			_, text := next.ready()
			s.fatalf("the update stops at %s: %s", next.cfg.Name, text)
		}
		s.stopPods(m)
	}
}

// keepsGranting checks for d that m gets a lock at once.
func (s *podSet) keepsGranting(m *member, d time.Duration) {
	s.t.Helper()
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(time.Second / 2) {
		s.run(time.Second, m)
	}
}
