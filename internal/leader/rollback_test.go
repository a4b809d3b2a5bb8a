package leader

import (
	"math"
	"testing"

	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/tests/harness/fakelog"
)

var (
	other = wire.Leadership{Cluster: wire.UUID{2}, ID: wire.UUID{12}} // of another cluster
)

// grantedBy makes term grant a key and returns the fence.
func grantedBy(t *testing.T, term *Term) uint64 {
	t.Helper()
	var sink fakelog.Sink
	id := newSession(t, term, "holder", &sink)
	submitOps(term, id, []wire.Op{{Kind: wire.OpAcquire, Seq: 1, Key: "k"}}, &sink)
	if err := term.Barrier(t.Context()); err != nil {
		t.Fatal(err)
	}
	_, outs := sink.Got()
	if len(outs) != 1 || outs[0].Kind != wire.OutGranted {
		t.Fatalf("outcomes %+v", outs)
	}
	return outs[0].Fence
}

// A leader lacks a fence of an earlier term if that fence exceeds the inherited fence, even after
// the leader has issued greater fences.
func TestLeaderThatLacksGrants(t *testing.T) {
	_, term := newFakeCluster(t)
	given := grantedBy(t, term)
	own, earlier := term.Leadership(), wire.Leadership{Cluster: term.Leadership().Cluster, ID: wire.UUID{9}}
	for what, c := range map[string]struct {
		seen       wire.SeenFence
		lacksFence bool
	}{
		"none":                         {wire.SeenFence{}, false},
		"its own":                      {wire.SeenFence{Fence: given, From: own}, false},
		"its own, but from the future": {wire.SeenFence{Fence: given + 1, From: own}, true},
		"the inherited fence":          {wire.SeenFence{Fence: term.inherited, From: earlier}, false},
		"lost, and issued again":       {wire.SeenFence{Fence: given, From: earlier}, true},
		"of another cluster":           {wire.SeenFence{Fence: math.MaxInt64, From: other}, false},
	} {
		if got := term.LacksFence(c.seen); got != c.lacksFence {
			t.Errorf("%s: lacks %v, want %v", what, got, c.lacksFence)
		}
	}
}
