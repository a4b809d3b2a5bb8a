//go:build long || slowbuild

package service_test

import (
	"testing"
	"time"

	"github.com/godistlock/distlock/tests/simulation/world"
)

// These times are from "What a failure costs" in docs/guarantees.md.
const (
	election    = 8 * time.Second
	afterReturn = 15 * time.Second // after the voters or the witness are back
	takeover    = 35 * time.Second
	deadHolder  = 10 * time.Second // until a crashed process's keys are free
)

const (
	shortOutage = 5 * time.Second // every setup rides this out
	longOutage  = time.Minute     // only Kubernetes does
	// rest separates the events. It is enough for Kubernetes to return to its long WitnessTimeout.
	rest = 3 * time.Minute
	// firstStart covers the wait at an empty witness, which is longest on Kubernetes without Peers.
	firstStart = 4 * time.Minute
)

// cost is how long a free key may be unavailable.
type cost struct {
	ordinary time.Duration
	stored   time.Duration // for a lock that a witness must store first
	jobs     time.Duration
}

// forAll is the cost of an event that treats all calls alike.
func forAll(d time.Duration) cost { return cost{d, d, d} }

// afterCrash adds that a job's key isn't free while its holder's session lasts.
func afterCrash(d time.Duration) cost { return cost{d, d, d + deadHolder} }

type event struct {
	name   string
	happen func(*fleet)
	cost   cost
}

func eventsOf(s setup) []event {
	twoCrashes := restartDelay + afterReturn
	if s.hasWitness {
		twoCrashes = takeover
	}
	events := []event{
		{"nothing", func(*fleet) {}, forAll(0)},
		{"a rollout", (*fleet).rollOut, forAll(election)},
		{"one crash", func(f *fleet) { f.crash(1) }, afterCrash(election)},
		{"two crashes", func(f *fleet) { f.crash(2) }, afterCrash(twoCrashes)},
		{"a full restart", (*fleet).restartAll, forAll(restartDelay + afterReturn)},
	}
	if !s.hasWitness {
		return events
	}
	long := forAll(longOutage + afterReturn)
	if s.hasPlatform {
		long.ordinary, long.jobs = 0, 0
	}
	return append(events,
		event{"a short witness outage", func(f *fleet) { f.failWitness(shortOutage) }, cost{stored: shortOutage + afterReturn}},
		event{"a long witness outage", func(f *fleet) { f.failWitness(longOutage) }, long},
	)
}

func TestVirtualAnOrdinaryService(t *testing.T) {
	for _, s := range setups {
		t.Run(s.name, func(t *testing.T) {
			world.Run(t, 5, func(w *world.World) {
				f := startFleet(w, s)
				defer f.stopAll()
				f.awaitReady(firstStart, f.processes...)
				time.Sleep(rest)
				f.takeOutages() // the first start has a wait of its own
				events := eventsOf(s)
				w.Rand.Shuffle(len(events), func(i, j int) { events[i], events[j] = events[j], events[i] })
				for _, e := range events {
					world.SleepUpTo(w.Rand, cronPeriod)
					w.Note("an event begins: %s", e.name)
					e.happen(f)
					time.Sleep(rest)
					f.check(e)
				}
			})
		})
	}
}

// takeOutages returns the longest outage of each kind of call since it was last called.
func (f *fleet) takeOutages() map[string]time.Duration {
	outages := map[string]time.Duration{cron: f.ledger.takeOutage(cron), singleton: f.ledger.takeOutage(singleton)}
	for _, k := range kinds {
		outages[k.name] = f.ledger.takeOutage(k.name)
	}
	return outages
}

// check compares the outages with e's cost. An outage is measured between two calls, so it also
// includes the interval before it and the one after it.
func (f *fleet) check(e event) {
	outages := f.takeOutages()
	f.T.Logf("%s: %v", e.name, outages)
	atMost := func(kind string, limit time.Duration) {
		if outages[kind] > limit {
			f.Errorf("after %s, %s was unavailable for %v, want at most %v", e.name, kind, outages[kind], limit)
		}
	}
	for _, k := range kinds {
		if k.waitsForAWitness {
			atMost(k.name, e.cost.stored+2*probeEvery)
		} else {
			atMost(k.name, e.cost.ordinary+2*probeEvery)
		}
	}
	atMost(singleton, e.cost.jobs+2*probeEvery)
	atMost(cron, e.cost.jobs+2*cronPeriod)
}
