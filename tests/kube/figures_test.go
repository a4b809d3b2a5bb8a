//go:build long && linux

package kube

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/godistlock/distlock/tests/kube/history"
)

const (
	sessionTTL     = 10 * time.Second // the default
	witnessTimeout = 3 * time.Minute  // the leader's choice for voters on three nodes
	defaultTimeout = 2 * sessionTTL   // its choice otherwise
	gracePeriod    = 30 * time.Second // Kubernetes' default

	// anElection leaves room for a busy machine, but not for a wait until any session has expired.
	anElection = sessionTTL / 2
)

// figures are what the pods have seen from the beginning of an event until all worked again.
type figures struct {
	t        *testing.T
	from, to time.Time
	events   history.History
}

// measure plays an event, waits until all pods work again, and prints the figures.
func (s *shop) measure(event func()) figures {
	s.t.Helper()
	f := figures{t: s.t, from: time.Now()}
	event()
	s.settle()
	s.awaitWork(witnessTimeout + patience)
	f.to = time.Now()
	f.events = s.logs.history().Between(f.from, f.to)

	grants := f.events.Of(history.Granted)
	s.t.Logf("in %.0f s from %s: no grants %.1f s, no job %.1f s, no leader of client-go %.1f s",
		f.to.Sub(f.from).Seconds(), f.from.Format(time.TimeOnly),
		f.gap(history.Granted).Seconds(), f.gap(history.Worked).Seconds(), f.gap(history.Led).Seconds())
	s.t.Logf("%d grants, the slowest in %.2f s; %d failed calls, %d lost locks",
		len(grants), grants.Slowest().Seconds(), len(f.events.Of(history.Failed)), len(f.events.Of(history.Lost)))
	return f
}

// awaitWork waits until each pod gets locks, the contended key has a holder, and both elections
// have a winner.
func (s *shop) awaitWork(limit time.Duration) {
	s.t.Helper()
	began := time.Now()
	s.await(limit, func() error {
		events := s.logs.history().Between(began, time.Now())
		for _, p := range s.pods() {
			if !slices.ContainsFunc(events, func(e history.Event) bool { return e.Kind == history.Granted && e.Pod == p.Name }) {
				return fmt.Errorf("%v gets no lock", p)
			}
		}
		hot := events.Where(func(e history.Event) bool { return e.Key == "hot" })
		counts := []int{len(hot.Of(history.Held)), len(events.Of(history.Worked)), len(events.Of(history.Led))}
		if slices.Contains(counts, 0) {
			return fmt.Errorf("the contended key, the job and client-go's leader have %v events", counts)
		}
		return nil
	})
}

func (f figures) gap(kind history.Kind) time.Duration { return f.events.LongestGap(kind, f.from, f.to) }

// wantEvery checks that the events of a kind have never paused for longer than limit.
func (f figures) wantEvery(limit time.Duration, kind history.Kind) {
	f.t.Helper()
	if gap := f.gap(kind); gap > limit {
		f.t.Errorf("no event %q for %v; want at most %v", kind, gap, limit)
	}
}

// firstStart returns when the first process began in a pod that is not among old.
func (f figures) firstStart(old []pod) time.Time {
	f.t.Helper()
	starts := f.events.Of(history.Started).Where(func(e history.Event) bool { return !hasPod(old, e.Pod) })
	if len(starts) == 0 {
		f.t.Fatal("no new pod has started")
	}
	return starts[0].At
}

// wantRecovery checks the longest time without grants since a process could act. The time before
// that is Kubernetes' own.
func (f figures) wantRecovery(goal time.Duration, since time.Time) {
	f.t.Helper()
	f.from = since
	f.t.Logf("from the first process that can act: no grants %.1f s (goal %.0f s), no leader of client-go %.1f s",
		f.gap(history.Granted).Seconds(), goal.Seconds(), f.gap(history.Led).Seconds())
	f.wantEvery(goal, history.Granted)
}

func (f figures) wantNo(kinds ...history.Kind) {
	f.t.Helper()
	for _, kind := range kinds {
		if found := f.events.Of(kind); len(found) > 0 {
			f.t.Errorf("%d events %q; the first: %v", len(found), kind, found[0])
		}
	}
}

// wantCleanStops checks that so many processes have left without an error, before their SIGKILL.
func (f figures) wantCleanStops(want int) {
	f.t.Helper()
	stops := f.events.Of(history.Stopped)
	f.t.Logf("%d stops, the slowest in %.1f s", len(stops), stops.Slowest().Seconds())
	if len(stops) != want {
		f.t.Errorf("%d processes have begun to stop, and %d have finished; want %d", len(f.events.Of(history.Stopping)), len(stops), want)
	}
	for _, stop := range stops {
		if stop.Err != "" || stop.Took > gracePeriod {
			f.t.Errorf("after %v: %v", stop.Took, stop)
		}
	}
}
