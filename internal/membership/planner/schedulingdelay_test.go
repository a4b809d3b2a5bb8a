package planner

import (
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/wire"
)

func TestFasterVoter(t *testing.T) {
	ms := func(best, worst time.Duration) SchedulingDelay {
		return SchedulingDelay{Best: best * time.Millisecond, Worst: worst * time.Millisecond}
	}
	declining := func(p SchedulingDelay) SchedulingDelay { p.Declines = true; return p }
	fast, slow := ms(0, 1), ms(40, 50)
	const three = "a:L b:V c:V"
	for _, c := range []struct {
		name, group string
		delays      []SchedulingDelay // of a, b, and so on
		want        string
	}{
		{"the second voter is the fastest", three, []SchedulingDelay{slow, fast, ms(0, 2)}, "b"},
		{"the third is", three, []SchedulingDelay{slow, ms(0, 2), fast}, "c"},
		{"only one is fast", three, []SchedulingDelay{slow, slow, fast}, "c"},
		{"all are slow", three, []SchedulingDelay{slow, slow, slow}, ""},
		{"one pause of the leader", three, []SchedulingDelay{ms(1, 90), fast, fast}, ""},
		{"a good moment of a voter", three, []SchedulingDelay{slow, ms(0, 40), slow}, ""},
		{"a leader that is nearly slow", three, []SchedulingDelay{ms(9, 9), fast, fast}, ""},
		{"one that is just slow", three, []SchedulingDelay{ms(10, 10), fast, fast}, "b"},
		{"nearly fast enough", three, []SchedulingDelay{slow, ms(11, 11), slow}, ""},
		{"just fast enough", three, []SchedulingDelay{slow, ms(10, 10), slow}, "b"},
		{"the leader declines", three, []SchedulingDelay{declining(slow), fast, fast}, ""},
		{"the fast voter declines", three, []SchedulingDelay{slow, declining(fast), slow}, ""},
		{"the leader would keep its locks", three, []SchedulingDelay{ms(40, 300), fast, fast}, "b"},
		{"it could lose them", three, []SchedulingDelay{ms(40, 310), fast, fast}, ""},
		{"a voter could lose them", three, []SchedulingDelay{slow, fast, ms(0, 310)}, ""},
		{"a voter does not tell", three, []SchedulingDelay{slow, fast}, ""},
		{"a dead one need not", "a:L b:V c:V-", []SchedulingDelay{slow, fast}, "b"},
		{"the fast voter stops", "a:L b:Vs c:V", []SchedulingDelay{slow, fast, slow}, ""},
		{"it lacks entries", "a:L b:Vc c:V", []SchedulingDelay{slow, fast, slow}, ""},
		{"only a standby is fast", three + " d:N", []SchedulingDelay{slow, slow, slow, fast}, ""},
		{"a change is due", "a:L b:V c:N", []SchedulingDelay{slow, fast, fast}, ""},
		{"a single voter", "a:L", []SchedulingDelay{slow}, ""},
	} {
		delays := make(map[wire.UUID]SchedulingDelay)
		for i, delay := range c.delays {
			delays[id(string(rune('a'+i)))] = delay
		}
		got, ok := FasterVoter(view(3, 1, c.group), delays, 10*time.Second)
		if label(got) != c.want || ok != (c.want != "") {
			t.Errorf("%s: got %q, %v; want %q", c.name, label(got), ok, c.want)
		}
	}
}
