package service

import (
	"time"

	"github.com/godistlock/distlock/internal/testkit/fixture"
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

	// Period separates the events. It is enough for Kubernetes to return to its long WitnessTimeout.
	Period = 2 * time.Minute
	// BusySeconds is how many seconds at the start of each Period an application should spread its
	// ticks over. Every event begins early in that time, so that it interrupts some and delays others.
	BusySeconds = 10
	// checkTime is the end of each Period, in which the test checks the round and prepares the next.
	checkTime = 10 * time.Second
)

// Cost is how long a free key may be unavailable.
type Cost struct {
	Ordinary time.Duration
	Stored   time.Duration // for a lock that a witness must store first
	Jobs     time.Duration
}

// forAll is the cost of an event that treats all calls alike.
func forAll(d time.Duration) Cost { return Cost{d, d, d} }

// afterCrash adds that a job's key isn't free while its holder's session lasts.
func afterCrash(d time.Duration) Cost { return Cost{d, d, d + deadHolder} }

// An Event is something that happens to a fleet.
type Event struct {
	Name       string
	Cost       Cost
	IsTakeover bool // a new cluster replaces one that has failed
	happen     func()
}

// FirstStart returns the event in which the service runs for the very first time.
func (f *Fleet) FirstStart() Event {
	wait := fixture.DefaultSessionTTL // the grace period
	if f.Setup == Database {
		wait += world.DefaultTimeout // see "The first start" in docs/database-witness.md
	}
	return Event{Name: "the first start", Cost: forAll(election + wait), happen: f.startAll}
}

// TwoCrashes returns the event in which the cluster loses its quorum.
func (f *Fleet) TwoCrashes() Event {
	wait := restartDelay + afterReturn
	if f.Setup.HasWitness() {
		wait = takeover
	}
	return Event{Name: "two crashes", Cost: afterCrash(wait), IsTakeover: f.Setup.HasWitness(), happen: func() { f.crash(2) }}
}

// Events returns everything that happens after the first start, in random order.
func (f *Fleet) Events() []Event {
	events := []Event{
		{Name: "nothing", happen: func() {}},
		{Name: "a rollout", Cost: forAll(election), happen: f.rollOut},
		{Name: "one crash", Cost: afterCrash(election), happen: func() { f.crash(1) }},
		f.TwoCrashes(),
		{Name: "a full restart", Cost: forAll(restartDelay + afterReturn), happen: f.restartAll},
	}
	if f.Setup.HasWitness() {
		long := forAll(longOutage + afterReturn)
		if f.Setup == Kubernetes {
			long.Ordinary, long.Jobs = 0, 0
		}
		events = append(events,
			Event{Name: "a short witness outage", Cost: Cost{Stored: shortOutage + afterReturn}, happen: func() { f.failWitness(shortOutage) }},
			Event{Name: "a long witness outage", Cost: long, happen: func() { f.failWitness(longOutage) }},
		)
	}
	f.Rand.Shuffle(len(events), func(i, j int) { events[i], events[j] = events[j], events[i] })
	return events
}

// A Round is the Period in which an event has happened.
type Round struct {
	Event
	Began  time.Time // a multiple of Period
	Killed []string  // the names of the processes that the event has killed

	length        time.Duration // since the end of the round before
	writes, bytes int           // to the witness, in that time
}

// Undergo lets e happen in the next Period, and returns shortly before the end of that.
func (f *Fleet) Undergo(e Event) Round {
	r := Round{Event: e, Began: f.Began} // virtual time begins at midnight
	if len(f.all) > 0 {
		r.Began = time.Now().Truncate(Period).Add(Period)
		time.Sleep(time.Until(r.Began))
		world.SleepUpTo(f.Rand, BusySeconds*time.Second/3)
	}
	f.Note("an event begins: %s", e.Name)
	before := f.Processes
	e.happen()
	for _, p := range before {
		if p != nil && p.KilledAt() != nil {
			r.Killed = append(r.Killed, p.Name())
		}
	}
	time.Sleep(time.Until(r.Began.Add(Period - checkTime)))
	r.length = min(Period, time.Since(f.Began))
	r.writes, r.bytes = int(f.store.writes.Swap(0)), int(f.store.bytes.Swap(0))
	return r
}
