package simulation_test

import (
	"regexp"
	"slices"
	"testing"
	"time"
)

// pairResult is the most that a cell may cost. docs/guarantees.md sorts failures in the same way.
type pairResult struct {
	name   string
	covers func(pairCost) bool
}

func upTo(limit time.Duration) func(pairCost) bool {
	return func(c pairCost) bool { return c.withoutGrants <= limit }
}

var (
	// A session bridges 8 s, so a longer gap would mean that only the grants are stuck.
	noLockLost = pairResult{"no lock lost", func(c pairCost) bool { return !c.lostLocks && upTo(8*time.Second)(c) }}
	upTo15     = pairResult{"up to 15 s without grants", upTo(15 * time.Second)}
	upTo35     = pairResult{"up to 35 s without grants", upTo(35 * time.Second)}

	// The fourth result, "longer", has only these causes.
	whileCauseLasts = pairResult{
		"no grants until 15 s after the witness or most voters are back",
		func(c pairCost) bool { return c.afterCause <= 15*time.Second },
	}
	takeoverAfterCause = pairResult{
		"no grants until 35 s after the witness is back",
		func(c pairCost) bool { return c.afterCause <= 35*time.Second },
	}
	afterLongTimeout = pairResult{
		"up to 3 min 15 s without grants, because the majority is lost with a silent server",
		upTo(longWitnessTimeout + 15*time.Second),
	}
)

// costlyPairs has the cells that may lose locks, as regular expressions for their names. The result
// is the worst one over the choices of a seed. Each other cell must keep all locks.
var costlyPairs = []struct {
	cells string
	worst pairResult
}{
	// One of three processes has gone, and the cluster knows that. Then a second one fails.
	{"(kubernetes|database)/3/(2s/stop|.*/scale-down|1m0s/dead-node)/restart", upTo15},
	{"(kubernetes|database)/3/(2s/stop|.*/scale-down|1m0s/dead-node)/(crash|cut-off)", upTo35},
	{"database/3/(2s/stop|.*/scale-down|1m0s/dead-node)/dead-node", upTo35},
	{"kubernetes/3/(2s/stop|.*/scale-down|1m0s/dead-node)/dead-node", afterLongTimeout},

	// Two of three processes fail almost together.
	{"database/3/2s/(crash|dead-node|cut-off)/(crash|restart|dead-node|cut-off)", upTo35},
	{"kubernetes/3/2s/crash/(crash|restart|cut-off)", upTo35},
	{"kubernetes/3/2s/(cut-off/(crash|restart|dead-node|cut-off)|dead-node/cut-off)", upTo35},
	{"kubernetes/3/2s/(crash/dead-node|dead-node/(crash|restart|dead-node))", afterLongTimeout},

	// One of three nodes is lost, so another one has two voters. Then that one is lost.
	{"kubernetes/6/(2s/cut-off|.*/dead-node)/cut-off", upTo35},
	{"kubernetes/6/(2s/cut-off|.*/dead-node)/dead-node", afterLongTimeout},

	// An outage of the witness outlasts the lease. Long leases end while no machine can be spared.
	{"database/((3/.*|6/[24].*)/outage-90s.*|6/1m0s/.*/outage-90s)", whileCauseLasts},
	{"database/6/1m0s/outage-90s/(crash|restart|stop|stall|rollout|rollback|scale-up|dead-node|cut-off|outage-5s)", whileCauseLasts},
	{"kubernetes/(./1m0s/outage-90s|3/1m0s/scale-down|6/1m0s/dead-node)/outage-90s", upTo15},
	{"kubernetes/6/4m0s/dead-node/outage-90s", whileCauseLasts},

	// A leader without a lease moves no vote, so two voters stop with theirs.
	{"database/6/1m0s/outage-90s/scale-down", takeoverAfterCause},

	// Two of three voters with a DataDir are away, until the first one returns.
	{"machines/(./2s/crash|3/2s/stop)/(crash|dead-node|cut-off)", upTo15},
	{"machines/(./2s/(dead-node|cut-off)|3/1m0s/dead-node|3/.*/scale-down)/crash", upTo15},
	{"machines/(./2s/(dead-node|cut-off)|3/1m0s/dead-node|3/.*/scale-down)/cut-off", upTo35},
	{"machines/./2s/cut-off/dead-node", upTo35},
	{"machines/(./2s/dead-node|3/1m0s/dead-node|3/.*/scale-down)/dead-node", whileCauseLasts},
}

func matchesCells(expression string) func(pairCell) bool {
	pattern := regexp.MustCompile("^(" + expression + ")$")
	return func(c pairCell) bool { return pattern.MatchString(c.String()) }
}

func (c pairCell) worstResult() pairResult {
	for _, row := range costlyPairs {
		if matchesCells(row.cells)(c) {
			return row.worst
		}
	}
	return noLockLost
}

// A misspelt name would silently leave the sample, and a cell in two rows would have two results.
func TestListsOfPairsNameCells(t *testing.T) {
	unlisted := allPairs()
	all := slices.Clone(unlisted)
	for _, name := range sampleOfPairs {
		if !slices.ContainsFunc(all, matchesCells(name)) {
			t.Errorf("the sample has %s, which is no cell", name)
		}
	}
	for _, row := range costlyPairs {
		matches, before := matchesCells(row.cells), len(unlisted)
		unlisted = slices.DeleteFunc(unlisted, matches)
		matching := len(all) - len(slices.DeleteFunc(slices.Clone(all), matches))
		if fresh := before - len(unlisted); fresh == 0 || fresh != matching {
			t.Errorf("%s matches %d cells, of which %d are in no earlier row", row.cells, matching, fresh)
		}
	}
}
