package rules

import (
	"slices"

	"github.com/godistlock/distlock/internal/wire"
)

// With Reform, an operator replaces the proof that silent members have stopped. The rules in this
// file refuse an assurance that is visibly wrong or incomplete.

// ReformPlan says what Reform has to repair.
type ReformPlan uint8

// The plans of Reform.
const (
	FoundWithFewer   ReformPlan = iota // there is no cluster, and the next one waits for processes
	AwaitOpening                       // the cluster has a leader and has not opened; nothing helps
	ConfirmAddresses                   // the grace period may wait for silent addresses
	EndCluster                         // the cluster has no leader
)

// PlanReform returns what Reform does in m.
func (m Member) PlanReform() ReformPlan {
	switch {
	case !m.HasCluster:
		return FoundWithFewer
	case m.LeaderlessFor > 0:
		return EndCluster
	case !m.Joined:
		return AwaitOpening
	}
	return ConfirmAddresses
}

// ReformRefusal says why Reform changes nothing. It is zero if Reform may go on.
type ReformRefusal struct {
	Kind    RefusalKind
	Running wire.Peer // for NamedButRunning
	Silent  []string  // for SilentButUnnamed
}

// RefusalKind is the kind of a ReformRefusal.
type RefusalKind uint8

// The kinds of refusal.
const (
	NoRefusal        RefusalKind = iota
	VotersCanElect               // a majority of the voters answers
	LeaderAnswers                // see Survey.FindsLeader
	NamedButRunning              // a member that the operator has named answers
	SilentButUnnamed             // the operator has named some silent members, but not all
)

// CheckReform decides whether Reform may end the cluster (giveup.Reformed). gone has the names that
// the operator gives; none stands for all silent members.
func (s Survey) CheckReform(gone []string) ReformRefusal {
	switch {
	case s.VotersRun():
		return ReformRefusal{Kind: VotersCanElect}
	case s.FindsLeader():
		return ReformRefusal{Kind: LeaderAnswers}
	}
	// The name of a process that answers may also stand for a stopped voter, because a voter that has
	// lost its data can run again under its old name.
	stopped := NamesOf(s.Unproven(), Having(Replaced, s.Voters))
	for _, p := range s.Running() {
		if slices.Contains(gone, p.Name) && !slices.Contains(stopped, p.Name) {
			return ReformRefusal{Kind: NamedButRunning, Running: wire.Peer{Name: p.Name, Addr: p.Answer.Addr}}
		}
	}
	unnamed := slices.DeleteFunc(NamesOf(s.Unproven()), func(name string) bool { return slices.Contains(gone, name) })
	if len(gone) > 0 && len(unnamed) > 0 {
		return ReformRefusal{Kind: SilentButUnnamed, Silent: unnamed}
	}
	return ReformRefusal{}
}

// NamesOf returns the names of all.
func NamesOf(all ...[]Probed) (names []string) {
	for _, p := range slices.Concat(all...) {
		names = append(names, p.Name)
	}
	return names
}

// UnnamedAddresses has the listed addresses that the operator has not named in Reform.
type UnnamedAddresses struct {
	Answers  []Answer
	Unplaced int // names of the operator whose addresses are not known
	Voters   int // Config.Voters
}

// MayHideCluster reports whether the silent addresses can be the majority of another cluster. Each
// unplaced name may stand for any one address. The closed addresses use such names up first,
// because the operator most likely means those.
func (u UnnamedAddresses) MayHideCluster() (silent []string, mayHide bool) {
	closed := 0
	for _, a := range u.Answers {
		switch {
		case a.Outcome == NothingListens:
			closed++
		case !a.Identified():
			silent = append(silent, a.Addr)
		}
	}
	explained := max(0, u.Unplaced-closed)
	smallestMajority := min(2, u.Voters)
	return silent, len(silent)-explained >= smallestMajority
}
