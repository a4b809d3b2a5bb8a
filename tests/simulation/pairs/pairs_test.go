//go:build long || slowbuild

package pairs_test

import (
	"context"
	"fmt"
	"hash/fnv"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/sim/simnet"
	"github.com/godistlock/distlock/internal/testkit/fixture"
	"github.com/godistlock/distlock/tests/simulation/swarm"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// TestVirtualPairs plays a fixed sample of the cells, and all of them with DISTLOCK_PAIRS=all.
func TestVirtualPairs(t *testing.T) {
	t.Parallel()
	scale := os.Getenv("DISTLOCK_PAIRS")
	if scale != "" && scale != "all" {
		t.Fatalf(`DISTLOCK_PAIRS is %q; set it to "all", or leave it unset for the sample`, scale)
	}
	// Each row is a subtest, because a sweep starts one process per cell, and matching every cell's
	// name against -run would add a tenth to its time.
	rows := map[string][]pairCell{}
	for _, c := range allPairs() {
		if scale == "all" || slices.Contains(sampleOfPairs, c.String()) {
			rows[c.row()] = append(rows[c.row()], c)
		}
	}
	for _, row := range slices.Sorted(maps.Keys(rows)) {
		t.Run(row, func(t *testing.T) {
			t.Parallel()
			for _, c := range rows[row] {
				t.Run(c.second.name, func(t *testing.T) { world.Run(t, 1, c.play) })
			}
		})
	}
}

// sampleOfPairs has each event and each setup at least once.
var sampleOfPairs = []string{
	"kubernetes/3/1m0s/dead-node/restart",
	"kubernetes/3/2s/dead-node/scale-down",
	"kubernetes/3/4m0s/dead-node/outage-90s",
	"kubernetes/6/2s/stall/dead-node",
	"kubernetes/3/2s/rollout/crash",
	"database/3/2s/outage-5s/rollback",
	"database/6/2s/cut-off/scale-down",
	"database/3/25s/dead-node/crash",
	"machines/3/2s/scale-up/restart",
	"machines/3/2s/crash/stop",
	"machines/3/2s/stop/dead-node",
	"kubernetes/3/25s/cut-off/dead-node",
	"kubernetes/3/1m0s/broken-link/restart",
	"kubernetes/3/1m0s/stop-all/outage-5s",
	"kubernetes/6/1m0s/cut-off/dead-node",
	"machines/3/25s/stop-all/crash",
}

// A misspelt name would silently leave the sample.
func TestTheSampleOfPairsNamesCells(t *testing.T) {
	all := allPairs()
	for _, name := range sampleOfPairs {
		if !slices.ContainsFunc(all, func(c pairCell) bool { return c.String() == name }) {
			t.Errorf("the sample has %s, which is no cell", name)
		}
	}
}

// pairSetup is a recommended setup of the README.
type pairSetup struct {
	name string
	use  func(*swarm.Plan)
}

var pairSetups = []pairSetup{
	{"kubernetes", func(p *swarm.Plan) {
		p.UseKubernetesSetup()
		p.Site = swarm.Site{Nodes: 3, SpreadsPods: true, SilencesPods: true, DNSLag: time.Second}
	}},
	{"database", func(p *swarm.Plan) {
		p.UseDatabaseSetup()
		p.SilencesPods = true
	}},
	{"machines", func(p *swarm.Plan) {
		p.UseSetup(world.Machines, swarm.ByList, swarm.Settings{Durable: true})
		p.Expect = fixture.DefaultExpect
	}},
}

// pairCell is one cell of the table.
type pairCell struct {
	setup         pairSetup
	size          int
	apart         time.Duration // from the beginning of the first event to that of the second
	first, second ordinaryEvent
}

func (c pairCell) String() string { return c.row() + "/" + c.second.name }

// row names the cells that differ only in their second event.
func (c pairCell) row() string {
	return fmt.Sprintf("%s/%d/%s/%s", c.setup.name, c.size, c.apart, c.first.name)
}

// pairDistances are the times between two events. The first event has just begun; a silent voter is
// dropped, and a node that is cut off has not yet returned; the fleet has settled.
var pairDistances = []time.Duration{2 * time.Second, 25 * time.Second, time.Minute}

func allPairs() (cells []pairCell) {
	for _, setup := range pairSetups {
		for _, size := range []int{3, 6} {
			for _, apart := range pairDistances {
				for _, first := range ordinaryEvents {
					for _, second := range ordinaryEvents {
						cells = append(cells, pairCell{setup, size, apart, first, second})
					}
				}
			}
			// By then the leases from before the death have ended.
			cells = append(cells, pairCell{setup, size, 4 * time.Minute, nodeDeath, longWitnessOutage})
		}
	}
	return slices.DeleteFunc(cells, func(c pairCell) bool {
		return (c.first.needsWitness || c.second.needsWitness) && !c.plan().HasWitness()
	})
}

func (c pairCell) plan() swarm.Plan {
	p := swarm.Plan{Focus: "a pair of events", Size: c.size, Latency: simnet.DefaultDelay, PlainMemory: true}
	c.setup.use(&p)
	p.Settings.Secret = false // TLS is expensive
	p.ChecksLossesItself = true
	p.CallEvery = time.Duration(c.size) * time.Second / 2
	return p
}

// rng returns random numbers that differ from cell to cell, so one seed gives the table a mix.
func (c pairCell) rng(seed uint64, purpose string) *rand.Rand {
	hash := fnv.New64a()
	fmt.Fprint(hash, c, purpose)
	return rand.New(rand.NewPCG(seed, hash.Sum64()))
}

// pairRun is one run of a cell. Only the test's goroutine uses its fields.
type pairRun struct {
	*swarm.Swarm
	meter       *pairMeter
	checks      *pairChecker
	unfinished  int // the events that still go on, except dead nodes
	isUpdating  bool
	lastEvent   time.Time   // when the latest event began
	lastFailure time.Time   // likewise, for the failures among them
	brokenLinks [][2]string // between machines, the oldest first
}

func (c pairCell) play(w *world.World) {
	plan, meter := c.plan(), newPairMeter()
	plan.Calls, plan.Alongside = []swarm.Call{{Name: "probe", Do: meter.probe}}, meter.holdOwnKey
	ctx, cancel := context.WithCancel(context.Background())
	p := &pairRun{Swarm: swarm.New(ctx, w, plan), meter: meter}
	defer p.End(cancel)

	p.startFleet(c.rng(w.Seed, "start"))
	p.checks = p.beginChecks()
	p.begin(c.first, c.rng(w.Seed, "first"))
	p.Wait(c.apart)
	p.begin(c.second, c.rng(w.Seed, "second"))
	p.awaitEnd()
	p.checks.end()

	cost := meter.read()
	cost.lostLocks = cost.lostLocks || p.Checker.LatestCluster() != p.Anchor.Cluster
	w.T.Logf("the cost of %s: %s", c, cost)
	p.CheckEnd()
	p.awaitGreen()
}

// begin starts e as soon as a process runs that it can hit.
func (p *pairRun) begin(e ordinaryEvent, rng *rand.Rand) {
	for len(p.checks.reachable()) == 0 && !p.World.T.Failed() {
		p.Wait(checkEvery)
	}
	if p.World.T.Failed() {
		p.World.T.FailNow()
	}
	p.checks.beforeEvent()
	p.Record("an event begins: %s", e.name)
	p.lastEvent = time.Now()
	if e.isFailure {
		p.lastFailure = time.Now()
	}
	e.begin(p, rng)
}

// startFleet returns when all processes have their roles and W is as it stays, at any moment
// between two beats.
func (p *pairRun) startFleet(rng *rand.Rand) {
	p.Witness.Set(world.OneOf(rng, swarm.WitnessIsDown, swarm.WitnessHangs), 0, p.meter.lacksWitness)
	for _, r := range p.Replicas {
		p.Start(r, world.RandomDuration(rng, time.Second))
	}
	p.AwaitRecovery()
	p.TakeAnchor()
	p.AwaitReady(p.Replicas...)
	if p.Settings.LetsTheLeaderChoose() {
		p.AwaitLongTimeout()
	}
	p.Wait(world.AMoment + world.RandomDuration(rng, world.AMoment))
	if voters, _ := swarm.Split(p.Replicas, swarm.HasRole(distlock.Voter)); len(voters) != p.Plan.Voters {
		p.World.Fatalf("the voters before the first event: %s", world.Names(voters))
	}
}

// lastFor lets an event go on for d, and then calls end.
func (p *pairRun) lastFor(d time.Duration, end func()) {
	p.unfinished++
	p.Later(d, func() {
		end()
		p.unfinished--
	})
}

// awaitEnd waits until the events are over, and each process has got locks for a whole SessionTTL
// since. By then each lock that they have cost is lost.
func (p *pairRun) awaitEnd() {
	calmSince := time.Now()
	if !p.WaitFor(2*staysDeadFor, func() bool {
		isStopping := slices.ContainsFunc(p.Created, func(r *world.Replica) bool { return len(r.Busy) > 0 })
		if p.unfinished > 0 || isStopping || !p.checks.allAreServedSince(time.Now().Add(-world.AMoment)) {
			calmSince = time.Now()
		}
		return time.Since(calmSince) > p.Settings.TTL || p.World.T.Failed()
	}) {
		p.Explain(p.Replicas)
		p.World.Fatalf("the fleet does not recover; unfinished events: %d", p.unfinished)
	}
}
