package planner

import (
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/wire"
)

func TestFasterVoter(t *testing.T) {
	ms := func(best, worst time.Duration) Pace {
		return Pace{Best: best * time.Millisecond, Worst: worst * time.Millisecond}
	}
	declining := func(p Pace) Pace { p.Declines = true; return p }
	fast, slow := ms(0, 1), ms(40, 50)
	const three = "a:L b:V c:V"
	for _, c := range []struct {
		name, group string
		paces       []Pace // of a, b, and so on
		want        string
	}{
		{"the second voter is the fastest", three, []Pace{slow, fast, ms(0, 2)}, "b"},
		{"the third is", three, []Pace{slow, ms(0, 2), fast}, "c"},
		{"only one is fast", three, []Pace{slow, slow, fast}, "c"},
		{"all are slow", three, []Pace{slow, slow, slow}, ""},
		{"one pause of the leader", three, []Pace{ms(1, 90), fast, fast}, ""},
		{"a good moment of a voter", three, []Pace{slow, ms(0, 40), slow}, ""},
		{"a leader that is nearly slow", three, []Pace{ms(9, 9), fast, fast}, ""},
		{"one that is just slow", three, []Pace{ms(10, 10), fast, fast}, "b"},
		{"nearly fast enough", three, []Pace{slow, ms(11, 11), slow}, ""},
		{"just fast enough", three, []Pace{slow, ms(10, 10), slow}, "b"},
		{"the leader declines", three, []Pace{declining(slow), fast, fast}, ""},
		{"the fast voter declines", three, []Pace{slow, declining(fast), slow}, ""},
		{"the leader would keep its locks", three, []Pace{ms(40, 300), fast, fast}, "b"},
		{"it could lose them", three, []Pace{ms(40, 310), fast, fast}, ""},
		{"a voter could lose them", three, []Pace{slow, fast, ms(0, 310)}, ""},
		{"a voter does not tell", three, []Pace{slow, fast}, ""},
		{"a dead one need not", "a:L b:V c:V-", []Pace{slow, fast}, "b"},
		{"the fast voter stops", "a:L b:Vs c:V", []Pace{slow, fast, slow}, ""},
		{"it lacks entries", "a:L b:Vc c:V", []Pace{slow, fast, slow}, ""},
		{"only a standby is fast", three + " d:N", []Pace{slow, slow, slow, fast}, ""},
		{"a change is due", "a:L b:V c:N", []Pace{slow, fast, fast}, ""},
		{"a single voter", "a:L", []Pace{slow}, ""},
	} {
		paces := make(map[wire.UUID]Pace)
		for i, pace := range c.paces {
			paces[id(string(rune('a'+i)))] = pace
		}
		got, ok := FasterVoter(view(3, 1, c.group), paces, 10*time.Second)
		if label(got) != c.want || ok != (c.want != "") {
			t.Errorf("%s: got %q, %v; want %q", c.name, label(got), ok, c.want)
		}
	}
}
