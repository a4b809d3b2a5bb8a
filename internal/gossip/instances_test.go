package gossip

import (
	"fmt"
	"testing"
	"time"
)

// Gossip lists the earlier instances of a process as alive for some seconds. Three processes that
// restart many times are not a large fleet, and must still list each other.
func TestEarlierInstancesDoNotCount(t *testing.T) {
	tab := newTable(meta("db-0"), nil)
	for run := range 3 * maxOthers {
		for i := range 3 {
			m := meta(fmt.Sprintf("db-%d", i))
			m.Started = uint64(run)
			if i == 0 {
				m.Addr = tab.self.Addr
			}
			if i == 0 && run == 0 {
				continue
			}
			if err := tab.note(m, Alive); err != nil {
				t.Fatalf("instance %d of %s is not listed: %v", run, m.Name, err)
			}
		}
	}
}

// The wall clock goes back before a process restarts. The new instance counts as soon as the
// earlier one is known to be dead.
func TestInstanceWithAnEarlierClockCounts(t *testing.T) {
	tab := newTable(meta("db-0"), nil)
	old, again := meta("db-1"), meta("db-1")
	old.Started, again.Started = 2000, 1000
	for _, step := range []struct {
		m     Meta
		state State
	}{{old, Alive}, {again, Alive}, {old, Failed}} {
		if err := tab.note(step.m, step.state); err != nil {
			t.Fatal(err)
		}
		if n := tab.present(); n != 1 {
			t.Errorf("%d processes count; want 1", n)
		}
	}
	if tab.rows[again.Instance.String()].superseded {
		t.Error("the live instance does not count")
	}
}

// A wall clock can stand or go back across a restart. The dead instance must not hide its
// successor, because the others would not join the successor's cluster. Nor may it hide a silent
// successor, because the roll call would not dial that address.
func TestLatestByAddr(t *testing.T) {
	instance := func(state State, started uint64) Member {
		m := Member{Meta: meta("db-0"), State: state}
		m.Started = started
		return m
	}
	for name, c := range map[string]struct{ earlier, latest Member }{
		"both seem alive":          {instance(Alive, 1000), instance(Alive, 2000)},
		"neither answers":          {instance(Suspect, 1000), instance(Suspect, 2000)},
		"the dead one is unprobed": {instance(Alive, 1000), instance(Suspect, 2000)},
		"the clock has stood":      {instance(Suspect, 1), instance(Alive, 1)},
		"the clock has gone back":  {instance(Suspect, 2000), instance(Alive, 1000)},
		"one has failed":           {instance(Failed, 2000), instance(Suspect, 1000)},
	} {
		c.latest.Since = c.earlier.Since.Add(time.Minute)
		for _, list := range [][]Member{{c.earlier, c.latest}, {c.latest, c.earlier}} {
			if got := LatestByAddr(list)[c.latest.Addr]; got != c.latest {
				t.Errorf("%s: the latest is %s and has started at %d", name, got.State, got.Started)
			}
		}
	}
}

// instanceAt returns an instance of db-0 that was discovered at the given time after a fixed one.
func instanceAt(state State, started uint64, discovered time.Duration) Member {
	m := Member{Meta: meta("db-0"), State: state, Since: time.Unix(0, 0).Add(discovered)}
	m.Started = started
	return m
}

// A process restarts twice, the second time after its wall clock has gone back. The first instance
// has not been probed yet. The list is sorted by random instance IDs, so its order must not count.
func TestLatestOfThreeInstancesInAnyOrder(t *testing.T) {
	a := instanceAt(Alive, 2000, 0)
	b := instanceAt(Suspect, 3000, time.Second)
	c := instanceAt(Alive, 1000, 2*time.Second)
	want := LatestByAddr([]Member{a, b, c})[c.Addr]
	for _, list := range [][]Member{{a, c, b}, {b, a, c}, {b, c, a}, {c, a, b}, {c, b, a}} {
		if got := LatestByAddr(list)[c.Addr]; got != want {
			t.Errorf("the latest has started at %d, but in another order at %d", got.Started, want.Started)
		}
	}
}

// One exchange brings a dead instance and its successor, in any order. The wall clock is right. If
// the successor misses a probe first, the dead instance must not hide it.
func TestOneExchangeDoesNotOrderInstances(t *testing.T) {
	successor := instanceAt(Suspect, 2000, 0)
	dead := instanceAt(Alive, 1000, time.Microsecond)
	if got := LatestByAddr([]Member{dead, successor})[dead.Addr]; got != successor {
		t.Errorf("the dead instance hides its successor")
	}
}

// A process that has just failed gets two exchanges over TCP. Without UDP it could not otherwise
// learn of the failure report and refute it.
func TestFailedPeerIsRecheckedTwice(t *testing.T) {
	tab := newTable(meta("a"), nil)
	other := meta("b")
	for _, s := range []State{Alive, Failed} {
		if err := tab.note(other, s); err != nil {
			t.Fatal(err)
		}
	}
	for range 2 {
		if partner, failed := tab.partners(); partner != "" || failed == "" {
			t.Errorf("partner %q, failed %q; want only the second", partner, failed)
		}
	}
	if _, failed := tab.partners(); failed != "" {
		t.Errorf("%q is asked again", failed)
	}
}
