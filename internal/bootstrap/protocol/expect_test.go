package protocol

import (
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/bootstrap/giveup"
	"github.com/godistlock/distlock/internal/wire"
)

func TestWhoTakesTheExpectOfReform(t *testing.T) {
	x := newSpec(8, "a", "a", "b", "c")
	reform := ClusterEnded{Cluster: wire.UUID{7}, Reason: giveup.Reformed, Expect: 2}
	for name, c := range map[string]struct {
		inputs []Input
		want   int
	}{
		"a free process":                {[]Input{reform}, 2},
		"a second notice has no Expect": {[]Input{reform, ClusterEnded{Cluster: reform.Cluster}}, 2},
		"a member of another cluster":   {[]Input{invitedTo(x), announced(x), reform}, 0},
	} {
		m := machine("b")
		play(m, 0, c.inputs...)
		if got := m.Saved().Expect; got != c.want {
			t.Errorf("%s: Expect is limited to %d, want %d", name, got, c.want)
		}
	}
}

func TestReformOnlyLowersTheExpectOfAnInvitation(t *testing.T) {
	for expect, want := range map[int]wire.Verdict{2: wire.VerdictAccepted, 3: wire.VerdictAccepted, 4: wire.VerdictRefused} {
		x := newSpec(8, "a", "a", "b")
		x.Expect = expect
		x.ReformConfirmed = true
		if got := find[Send](t, machine("b").Step(0, invitedTo(x))).Message.Verdict; got != want {
			t.Errorf("Expect %d: verdict %d, want %d", expect, got, want)
		}
	}
}

func TestOneProcessSufficesAfterACleanEnd(t *testing.T) {
	m := machine("b")
	acts := m.Step(0, View{EndedCleanly: true})
	savedBefore[StartRaft](t, acts, func(s Saved) bool { return s.Spec.Expect == 1 && s.Spec.ReformConfirmed })
	if _, usual := inviting(t); usual.ReformConfirmed {
		t.Error("a usual invitation says that its Expect is lowered")
	}
}

func TestCleanEndThatDoesNotLowerExpect(t *testing.T) {
	x := newSpec(8, "a", "a", "b", "c")
	clean := View{EndedCleanly: true}
	for name, inputs := range map[string][]Input{
		"the record has changed since":        {View{EndedCleanly: true, Blocked: true}, View{}},
		"the process held an invitation":      {invitedTo(x), clean, released(x)},
		"the process was in the next cluster": {invitedTo(x), announced(x), clean, ClusterEnded{Cluster: x.Cluster}},
	} {
		m := machine("b")
		play(m, 0, inputs...)
		pass(m, 0, 5*time.Second)
		if w := m.Wait(); w.Cause != TooFewProcesses || w.Needed != 3 {
			t.Errorf("%s: got %q, want TooFewProcesses with 3 needed", name, m.Waiting())
		}
	}
}
