package leader

import (
	"testing"
	"testing/synctest"

	"github.com/godistlock/distlock/internal/harness/fakelog"
	"github.com/godistlock/distlock/internal/sim/virtualtime"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
)

func TestOnlyASecondLimitRaisesTheFormat(t *testing.T) {
	const key, shard = "k" + wire.ShardCountSuffix, wire.ShardCountUnits
	units := func(seq uint64, limit uint32) wire.Op {
		return wire.Op{Kind: wire.OpRequest, Seq: seq, Options: &wire.RequestOptions{Keys: []string{key}, Mode: wire.Units, Limit: limit, Weight: 1}}
	}
	for name, c := range map[string]struct {
		entries             [][]wire.Op
		inFlight, oldServer bool
		format              uint64
		holders             int
	}{
		"one limit":        {entries: [][]wire.Op{{units(1, 2)}, {units(2, 2)}}, format: 1, holders: 2},
		"an idle key":      {entries: [][]wire.Op{{units(1, 2), {Kind: wire.OpFinish, Seq: 1}}, {units(2, 3)}}, format: 1, holders: 1},
		"a lock":           {entries: [][]wire.Op{{{Kind: wire.OpAcquire, Seq: 1, Key: key}}, {units(2, 3)}}, format: 1, holders: 1},
		"shards":           {entries: [][]wire.Op{{units(1, shard)}, {units(2, 2*shard)}}, format: 1, holders: 1},
		"an old server":    {entries: [][]wire.Op{{units(1, 2)}, {units(2, 3)}}, oldServer: true, format: 1, holders: 1},
		"a held key":       {entries: [][]wire.Op{{units(1, 2)}, {units(2, 3)}}, format: raftfsm.LimitsVersion, holders: 2},
		"the same entry":   {entries: [][]wire.Op{{units(1, 2), units(2, 3)}}, format: raftfsm.LimitsVersion, holders: 2},
		"an earlier entry": {entries: [][]wire.Op{{units(1, 2)}, {units(2, 3)}}, inFlight: true, format: raftfsm.LimitsVersion, holders: 2},
	} {
		virtualtime.Test(t, func(t *testing.T) {
			f, term := newFakeCluster(t)
			term.ServersRead = func(uint64) bool { return !c.oldServer }
			var sink fakelog.Sink
			id := newSession(t, term, "m", &sink)
			f.CommitAll(!c.inFlight)
			for _, ops := range c.entries {
				submitOps(term, id, ops, &sink)
				synctest.Wait()
			}
			f.CommitAll(true)
			synctest.Wait()
			if v := term.View(); v.Format() != c.format || v.Counters().Holders != c.holders {
				t.Errorf("%s: format %d with %d holders, want %d with %d", name, v.Format(), v.Counters().Holders, c.format, c.holders)
			}
			if len(term.proposed.byKey) > 0 {
				t.Errorf("%s: the term still has %v", name, term.proposed.byKey)
			}
		})
	}
}
