package rules

import (
	"testing"

	"github.com/godistlock/distlock/internal/wire"
)

var own, other, ended, self, peer = wire.UUID{1}, wire.UUID{2}, wire.UUID{3}, wire.UUID{4}, wire.UUID{5}

func TestEvaluateAnAddress(t *testing.T) {
	in := func(cluster wire.UUID) ProbeResult {
		return ProbeResult{Outcome: Declined, Welcome: wire.Welcome{Instance: peer, Cluster: cluster}}
	}
	gossip := func(cluster wire.UUID, open bool) Gossip {
		return Gossip{Known: true, Instance: peer, Cluster: cluster, Open: open}
	}
	silent, none := ProbeResult{Outcome: TimedOut}, wire.UUID{}
	for _, c := range []struct {
		name            string
		cluster         wire.UUID
		answer          ProbeResult
		gossip          Gossip
		connected       bool
		want            AddressState
		isOther, probed bool
	}{
		{"no answer yet", own, ProbeResult{}, Gossip{}, false, Pending, false, true},
		{"silence", own, silent, Gossip{}, false, Off, false, true},
		{"a closed port", own, ProbeResult{Outcome: NothingListens}, Gossip{}, false, Closed, false, true},
		{"another secret", own, ProbeResult{Outcome: OtherSecret}, Gossip{}, false, Unclear, false, true},
		{"another group", own, ProbeResult{Outcome: OtherGroup, Welcome: wire.Welcome{Cluster: other}}, Gossip{}, false, Unclear, false, true},
		{"a free process", own, in(none), Gossip{}, false, Present, false, true},
		{"another cluster (ANSWERS_PASS)", own, in(other), Gossip{}, false, Foreign, true, true},
		{"also before it opens (ONLY_OPEN_BLOCKS)", own, in(other), gossip(other, false), false, Foreign, true, true},
		{"but not for an inviter", none, in(other), gossip(other, false), false, Present, true, true},
		{"unless it is open", none, in(other), gossip(other, true), false, Foreign, true, true},
		{"or gossip describes another process", none, in(other), Gossip{Known: true, Instance: wire.UUID{9}, Cluster: other}, false, Foreign, true, true},
		{"or its earlier cluster", none, in(other), gossip(ended, false), false, Foreign, true, true},
		{"silence, for an inviter", none, silent, Gossip{}, false, Off, false, true},
		{"a member that has not connected", own, in(own), Gossip{}, false, Present, false, true},
		{"an ended cluster", own, in(ended), Gossip{}, false, Present, true, true},
		{"it has joined since it answered", own, in(other), Gossip{}, true, Present, false, false},
		{"a connected member", own, ProbeResult{}, gossip(own, true), true, Present, false, false},
		{"a member that only others reach", own, silent, gossip(own, true), false, Present, false, true},
		{"its answer outranks gossip", own, in(other), gossip(own, true), false, Foreign, true, true},
		{"two free processes that gossip", none, ProbeResult{}, gossip(none, false), false, Present, false, false},
	} {
		roll, needProbe := RollCall{
			Cluster: c.cluster, Instance: self, Connected: map[wire.UUID]bool{peer: c.connected}, Ended: map[wire.UUID]bool{ended: true},
			Addresses: []Address{{Addr: "host", Listed: true, Answer: c.answer, Gossip: c.gossip}},
		}.Evaluate()
		if got := roll.Entries[0].State; got != c.want || (len(roll.Others) > 0) != c.isOther || (len(needProbe) > 0) != c.probed {
			t.Errorf("%s: state %d, others %v, probes %v", c.name, got, roll.Others, needProbe)
		}
	}
}

func TestEvaluateFindsThisProcess(t *testing.T) {
	type found struct {
		listed, assumed bool
		alias           string
		entries         int
	}
	for name, c := range map[string]struct {
		a    Address
		want found
	}{
		"its own address":  {Address{Listed: true, Own: true, Announced: true}, found{listed: true}},
		"a mapped address": {Address{Listed: true, Answer: ProbeResult{Outcome: Accepted, Welcome: wire.Welcome{Instance: self}}}, found{listed: true, alias: "host"}},
		"lists of others":  {Address{Listed: true, Gossip: Gossip{OmitsSelf: true}}, found{assumed: true, entries: 1}},
		"an unlisted peer": {Address{Gossip: Gossip{OmitsSelf: true}}, found{}},
	} {
		c.a.Addr = "host"
		r, _ := RollCall{Instance: self, Addresses: []Address{c.a}}.Evaluate()
		if got := (found{r.Listed, r.Assumed, r.Alias, len(r.Entries)}); got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}

func TestEvaluateCombinesTheAddresses(t *testing.T) {
	alias := Address{Listed: true, Own: true}
	omitsSelf := Address{Listed: true, Gossip: Gossip{OmitsSelf: true}}
	silent := Address{Listed: true}
	for name, c := range map[string]struct {
		addresses []Address
		assumed   bool
	}{
		"one discovered list omits its owner": {[]Address{omitsSelf, silent}, true},
		"but the own list does not":           {[]Address{omitsSelf, alias}, false},
	} {
		r, _ := RollCall{Instance: self, Addresses: c.addresses}.Evaluate()
		if r.Assumed != c.assumed {
			t.Errorf("%s: got %+v", name, r)
		}
	}
}

func TestEvaluateAFirstStart(t *testing.T) {
	for name, c := range map[string]struct {
		isFirst   bool
		addresses []Address
		empty     bool
	}{
		"nothing is listed": {true, nil, true},
		"only this process": {true, []Address{{Listed: true, Own: true}}, false},
		"only another one":  {true, []Address{{Listed: true}}, false},
		"after a clean end": {false, nil, false},
	} {
		r, _ := RollCall{Instance: self, HasWitness: true, HasList: true, AfterShutdown: !c.isFirst, Addresses: c.addresses}.Evaluate()
		if r.EmptyList != c.empty {
			t.Errorf("%s: got %+v", name, r)
		}
	}
}

func TestAnotherGroupOnlyBlocksANewCluster(t *testing.T) {
	for _, afterShutdown := range []bool{false, true} {
		other := ProbeResult{Outcome: OtherGroup}
		roll, _ := RollCall{
			Instance: wire.UUID{1}, Voters: 3, Fresh: true, HasWitness: true, AfterShutdown: afterShutdown,
			Addresses: []Address{{Addr: "a", Listed: true, Answer: other}, {Addr: "b", Listed: true, Answer: other}},
		}.Evaluate()
		if got := roll.Passed(); got != afterShutdown {
			t.Errorf("after a shutdown: %t: Passed() = %t, want %t", afterShutdown, got, afterShutdown)
		}
		if got := roll.InOtherGroups(); len(got) != 2 {
			t.Errorf("InOtherGroups() = %v, want both addresses", got)
		}
	}
}
