package simulation_test

import (
	"context"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/harness/fixture"
	"github.com/godistlock/distlock/internal/harness/testhook"
	"github.com/godistlock/distlock/internal/wire"
)

// This file simulates operators. Each seed selects a fleet and a random sequence of actions by
// people and orchestrators. After the last step, one cluster must serve every process within
// servedWithin. If most voters are lost and nothing proves their death, Status must name them
// instead, and Reform must repair the cluster. Meanwhile all processes take locks, and the history
// checks each grant. orchestrator_test.go has the fleet on which the steps act.
//
// To study a failure, these environment variables narrow what runs:
//
//	DISTLOCK_OPERATORS="kill one"   only these steps of the table, separated by commas
//	DISTLOCK_FLEETS=memory          only fleets in memory; or durable
//	DISTLOCK_SEED, DISTLOCK_SEEDS   as in all tests in virtual time
//
// Each step but the first counts as a fault, so the shrinker finds the steps that a failure needs.

const (
	servedWithin = 40 * time.Second // a lost voter is replaced after 20 s, a session ends after 10 s
	watchedFor   = 5 * time.Minute  // distinguishes a late recovery from none
)

// wrongGroup is the Group that operators set by mistake.
const wrongGroup = "other"

// operation is one kind of step.
type operation struct {
	name  string
	first bool // a first start; every sequence begins with one
	do    func(f *fleet, rng *rand.Rand)
}

var operations = []operation{
	{"start all", true, func(f *fleet, rng *rand.Rand) {
		f.record("all processes start within a second")
		for _, r := range f.replicas {
			f.start(r, randomDuration(rng, time.Second))
		}
	}},
	{"start slowly", true, func(f *fleet, rng *rand.Rand) {
		f.record("all processes start within 20 s")
		for _, r := range f.replicas {
			f.start(r, randomDuration(rng, 20*time.Second))
		}
	}},
	{"start without one", true, func(f *fleet, rng *rand.Rand) {
		if len(f.replicas) >= 3 {
			missing := f.pick(rng, 1)[0]
			f.record("%s, one of the configured processes, does not start", missing.name)
			f.replicas = without(f.replicas, missing)
		}
		f.record("all other processes start within a second")
		for _, r := range f.replicas {
			f.start(r, randomDuration(rng, time.Second))
		}
	}},
	{"start with one name", true, func(f *fleet, rng *rand.Rand) {
		f.record("all processes start with the name %q by mistake", "shop")
		for _, r := range f.replicas {
			r.cfg.Name = "shop"
			f.start(r, randomDuration(rng, time.Second))
		}
		f.sleep(5*time.Second + randomDuration(rng, time.Minute))
		kept := false // one process may keep that name
		for _, r := range f.replicas {
			if r.cluster() != nil && !kept && rng.IntN(2) == 0 {
				kept = true
				continue
			}
			f.record("%s is restarted with its own name", r.name)
			f.restart(r, rng.IntN(2) == 0, 0, 0, func(cfg *distlock.Config) { cfg.Name = r.name })
		}
	}},

	{"restart one", false, func(f *fleet, rng *rand.Rand) {
		r := f.pick(rng, 1)[0]
		f.record("%s is restarted gracefully", r.name)
		f.restart(r, true, 0, randomDuration(rng, 3*time.Second))
	}},
	{"kill one", false, func(f *fleet, rng *rand.Rand) {
		r := f.pick(rng, 1)[0]
		f.record("%s is killed and restarts in place", r.name)
		f.restart(r, false, 0, randomDuration(rng, 3*time.Second))
	}},
	{"restart all", false, func(f *fleet, rng *rand.Rand) {
		f.record("all processes are restarted gracefully within a second")
		for _, r := range f.replicas {
			f.restart(r, true, randomDuration(rng, time.Second), 20*time.Millisecond+randomDuration(rng, 200*time.Millisecond))
		}
	}},
	{"kill several", false, func(f *fleet, rng *rand.Rand) {
		some := f.pick(rng, 2+rng.IntN(2))
		f.record("%s are killed (out of memory) and restart in place", names(some))
		for _, r := range some {
			f.restart(r, false, randomDuration(rng, time.Second), randomDuration(rng, 10*time.Second))
		}
	}},
	{"power failure", false, func(f *fleet, rng *rand.Rand) {
		f.record("the power fails everywhere")
		for _, r := range f.replicas {
			f.replace(r, false, 0, 10*time.Second+randomDuration(rng, 20*time.Second))
		}
	}},
	{"reboot", false, func(f *fleet, rng *rand.Rand) {
		some, graceful := f.pick(rng, 1+rng.IntN(3)), rng.IntN(2) == 0
		f.record("the machine of %s reboots%s", names(some), ifTrue(!graceful, " after a crash"))
		for _, r := range some {
			f.replace(r, graceful, 0, 10*time.Second+randomDuration(rng, 20*time.Second))
		}
	}},
	{"replace one", false, func(f *fleet, rng *rand.Rand) {
		r, graceful := f.pick(rng, 1)[0], rng.IntN(2) == 0
		f.record("%s is replaced%s", r.name, ifTrue(!graceful, " after it was killed"))
		f.replace(r, graceful, 0, randomDuration(rng, 5*time.Second))
	}},
	{"lose one", false, func(f *fleet, rng *rand.Rand) {
		if len(f.replicas) == 1 {
			return
		}
		r := f.pick(rng, 1)[0]
		f.record("%s dies for good, and the fleet stays smaller", r.name)
		f.replicas = without(f.replicas, r)
		f.remove(r, false)
	}},

	{"update", false, func(f *fleet, rng *rand.Rand) { f.update(rng, true, true) }},
	{"update without waiting", false, func(f *fleet, rng *rand.Rand) { f.update(rng, true, false) }},
	{"update by kill", false, func(f *fleet, rng *rand.Rand) { f.update(rng, false, true) }},
	{"update by kill without waiting", false, func(f *fleet, rng *rand.Rand) { f.update(rng, false, false) }},

	{"add directories", false, func(f *fleet, rng *rand.Rand) {
		if f.durable || f.platform == deployment {
			return
		}
		f.durable = true
		f.record("a rolling update by kill gives each process a DataDir")
		for _, r := range slices.Clone(f.replicas) {
			next := f.replace(r, false, 0, randomDuration(rng, 2*time.Second))
			f.settle()
			if !f.becomesReady(next) {
				f.record("%s is not ready after %s; the operator takes the next process", next.name, readyWithin)
			}
		}
	}},

	{"scale up", false, func(f *fleet, rng *rand.Rand) {
		if n := f.maxSize() - len(f.replicas); n > 0 {
			n = 1 + rng.IntN(n)
			more := f.newReplicas(n)
			f.record("the fleet is scaled up from %d to %d: %s start", len(f.replicas), len(f.replicas)+n, names(more))
			f.replicas = append(f.replicas, more...)
			f.configure(more...)
			for _, r := range more {
				f.start(r, randomDuration(rng, 2*time.Second))
			}
		}
	}},
	{"scale down", false, func(f *fleet, rng *rand.Rand) {
		if len(f.replicas) == 1 {
			return
		}
		n, slowly := 1+rng.IntN(len(f.replicas)-1), rng.IntN(2) == 0
		f.record("the fleet is scaled down from %d to %d, %s", len(f.replicas), n, map[bool]string{true: "one by one", false: "at once"}[slowly])
		for len(f.replicas) > n {
			r := f.replicas[len(f.replicas)-1]
			f.replicas = f.replicas[:len(f.replicas)-1]
			f.remove(r, true)
			if slowly {
				f.settle()
				f.sleep(randomDuration(rng, 10*time.Second))
			}
		}
	}},

	{"pause", false, func(f *fleet, rng *rand.Rand) {
		if f.outnumbersExpect() {
			return
		}
		r, d := f.pick(rng, 1)[0], randomDuration(rng, 30*time.Second)
		f.record("%s is paused for %s", r.name, d)
		r.pause()
		f.later(d, r.thaw)
	}},
	{"cut", false, func(f *fleet, rng *rand.Rand) {
		if f.outnumbersExpect() {
			return
		}
		d := randomDuration(rng, time.Minute)
		some := f.pick(rng, 1+rng.IntN(len(f.replicas)))
		f.record("the network between %s and the others is cut for %s", names(some), d)
		var ips []string
		for _, r := range some {
			ips = append(ips, r.ip)
		}
		f.w.net.Partition(ips)
		f.later(d, f.w.net.HealAll)
	}},

	{"wrong name", false, func(f *fleet, rng *rand.Rand) {
		next := map[string]string{}
		for i, r := range f.replicas {
			next[r.name] = f.replicas[(i+1)%len(f.replicas)].name
		}
		f.mistake(rng, f.pick(rng, 1), "the name of another process", func(cfg *distlock.Config) { cfg.Name = next[cfg.Name] })
	}},
	{"wrong group", false, func(f *fleet, rng *rand.Rand) {
		f.mistake(rng, f.pick(rng, 1), "another Group", func(cfg *distlock.Config) { cfg.Group = wrongGroup })
	}},
	{"wrong peers", false, func(f *fleet, rng *rand.Rand) {
		f.mistake(rng, f.pick(rng, 1), "Peers where nothing runs", func(cfg *distlock.Config) { cfg.Peers = []string{"10.9.9.9:7950"} })
	}},
	{"wrong group everywhere", false, func(f *fleet, rng *rand.Rand) {
		if slices.ContainsFunc(f.replicas, func(r *replica) bool { return r.cluster() == nil }) {
			return // an empty DataDir would belong to the other Group permanently
		}
		f.mistake(rng, slices.Clone(f.replicas), "another Group", func(cfg *distlock.Config) { cfg.Group = wrongGroup })
	}},
	{"wrong secret", false, func(f *fleet, rng *rand.Rand) {
		f.mistake(rng, f.pick(rng, 1), "a Secret that the others lack", func(cfg *distlock.Config) { cfg.Secret, cfg.Insecure = strings.Repeat("secret", 8), false })
	}},
}

// mistake restarts replicas with a wrong configuration, and later with the right one.
func (f *fleet) mistake(rng *rand.Rand, some []*replica, what string, change func(*distlock.Config)) {
	f.record("a mistake: %s restart(s) with %s", names(some), what)
	for _, r := range some {
		f.restart(r, true, randomDuration(rng, time.Second), 0, change)
	}
	f.sleep(5*time.Second + randomDuration(rng, time.Minute))
	f.record("the mistake is corrected: %s restart(s)", names(some))
	for _, r := range some {
		f.restart(r, true, randomDuration(rng, time.Second), 0, func(cfg *distlock.Config) {
			cfg.Name, cfg.Group, cfg.Secret, cfg.Insecure = r.name, "", "", true
		})
	}
}

// check verifies that one cluster serves all replicas in time.
func (f *fleet) check() {
	f.settle()
	for len(f.repairs) > 0 {
		f.sleep(time.Second)
	}
	f.record("the last step is over")
	limit := servedWithin
	took, unserved := f.served(limit)
	if len(unserved) > 0 {
		if f.waitsForExpect(unserved) {
			return
		}
		if f.reformIfNeeded(unserved) {
			return
		}
		if f.waitsForJoinTimeout(unserved) {
			limit += fixture.DefaultJoinTimeout
		}
		var more time.Duration
		more, unserved = f.served(watchedFor)
		took += more
	}
	switch {
	case len(unserved) > 0:
		f.fail("not served within %s: %s", watchedFor, names(unserved))
		for _, r := range unserved {
			f.record("%s: %.250s", r.name, r.lastProblem())
			if c := r.cluster(); c != nil {
				f.record("%s sees %s", r.name, describeMembers(c.Status()))
			}
		}
	case took > limit:
		f.fail("served late: all can lock only after %s", took.Round(time.Second))
	}
	clusters := map[wire.UUID][]*replica{}
	for _, r := range f.replicas {
		if c := r.cluster(); c != nil {
			if id, open := openCluster(testhook.Inspect(c).Node); open {
				clusters[id] = append(clusters[id], r)
			}
		}
	}
	if len(clusters) > 1 {
		f.fail("several clusters")
		for id, some := range clusters {
			f.record("cluster %v: %s", id, names(some))
		}
	}
	f.w.t.Logf("all served %s after the last of %d lines; %d grants", took.Round(time.Millisecond), len(f.sequence), f.w.history.count())
}

// waitsForExpect reports whether a new cluster in memory rightly waits for Expect processes: the
// fleet was scaled down below that number and then lost its cluster. The errors must say so.
func (f *fleet) waitsForExpect(unserved []*replica) bool {
	return len(f.replicas) < f.expect && !slices.ContainsFunc(unserved, func(r *replica) bool {
		return !strings.Contains(r.lastProblem(), "(Expect)")
	})
}

// waitsForJoinTimeout reports whether a Join has timed out in a cluster in memory without a leader.
// Nobody can call Reform on a process that is still in Join, so the recovery begins only when that
// process starts again.
func (f *fleet) waitsForJoinTimeout(unserved []*replica) bool {
	return !f.durable && slices.ContainsFunc(unserved, func(r *replica) bool {
		timedOut := r.leaderlessJoin.Load()
		return timedOut != nil && time.Since(*timedOut) < servedWithin+fixture.DefaultJoinTimeout
	})
}

// reformIfNeeded calls Reform if the cluster rightly waits for an operator, and reports whether it
// did. Such a cluster has lost the majority of its voters without a proof of their death, and says
// which. The test fails unless the cluster works afterwards.
func (f *fleet) reformIfNeeded(unserved []*replica) bool {
	for _, r := range unserved {
		if !f.reportsLostVoters(r) {
			continue
		}
		if c := r.cluster(); c == nil { // it is still joining
			f.record("the file reform is written for %s", r.name)
			if err := os.WriteFile(filepath.Join(r.cfg.DataDir, "reform"), nil, 0o600); err != nil {
				f.fail("%v", err)
			}
		} else if err := c.Reform(context.Background()); err != nil {
			f.fail("reform: %v", err)
			return true
		}
		_, unserved = f.served(servedWithin)
		if len(unserved) > 0 {
			f.fail("not served after Reform: %s", names(unserved))
		}
		return true
	}
	return false
}

// reportsLostVoters reports whether r says that at least half of the voters are missing, and that
// a replica that was removed permanently is one of them, or may have become a voter.
func (f *fleet) reportsLostVoters(r *replica) bool {
	c := r.cluster()
	problem := r.lastProblem()
	if c == nil {
		return f.durable && slices.ContainsFunc(f.created, func(o *replica) bool {
			return o.isLost() && (strings.Contains(problem, o.cfg.Bind) || strings.Contains(problem, o.name))
		})
	}
	var living, missing, lost int
	for _, m := range c.Status().Members {
		switch {
		case m.Role != distlock.Voter:
		case m.State == distlock.Alive:
			living++
		default:
			missing++
			if slices.ContainsFunc(f.created, func(r *replica) bool { return r.cfg.Bind == m.Addr && r.isLost() }) {
				lost++
			}
		}
	}
	for _, o := range f.created {
		if o.isLost() && strings.Contains(problem, o.cfg.Bind+", a process that may vote by now") {
			lost++
		}
	}
	f.record("%s names %d missing voters, of which %d are lost", r.name, missing, lost)
	return lost > 0 && missing >= living
}

// fail fails the test, and marks the place in the sequence.
func (f *fleet) fail(format string, args ...any) {
	f.record("FAULT: "+format, args...)
	f.w.errorf(format, args...)
}

// fleetStep is one operation of a sequence. Its choices depend on its number and the seed only, so
// that other steps can be left out.
type fleetStep struct {
	number int
	operation
	rng   *rand.Rand
	pause time.Duration // the wait after the step
}

// planSteps returns the sequence of a seed.
func planSteps(seed uint64, chosen []operation) []fleetStep {
	rng := rand.New(rand.NewPCG(seed, 1))
	var first, others []operation
	for _, o := range chosen {
		if o.first {
			first = append(first, o)
		} else {
			others = append(others, o)
		}
	}
	if len(first) == 0 {
		first = operations[:1]
	}
	var steps []fleetStep
	for i := range 2 + rng.IntN(5) {
		from := others
		if i == 0 {
			from = first
		}
		if len(from) == 0 {
			break
		}
		s := fleetStep{number: i, operation: from[rng.IntN(len(from))], rng: rand.New(rand.NewPCG(seed, uint64(100+i)))}
		s.pause = randomDuration(rng, []time.Duration{time.Second, 10 * time.Second, 90 * time.Second}[rng.IntN(3)])
		if i == 0 {
			s.pause += 10 * time.Second
		}
		steps = append(steps, s)
	}
	return steps
}

// chosenOperations returns the operations that DISTLOCK_OPERATORS names.
func chosenOperations(t *testing.T) []operation {
	text := os.Getenv("DISTLOCK_OPERATORS")
	if text == "" {
		return operations
	}
	var chosen []operation
	for _, name := range strings.Split(text, ",") {
		i := slices.IndexFunc(operations, func(o operation) bool { return o.name == strings.TrimSpace(name) })
		if i < 0 {
			t.Fatalf("DISTLOCK_OPERATORS: there is no operation %q", name)
		}
		chosen = append(chosen, operations[i])
	}
	return chosen
}

func TestVirtualOperators(t *testing.T) {
	chosen := chosenOperations(t)
	virtual(t, 20, func(w *world) {
		steps := planSteps(w.seed, chosen)
		f := newFleet(w)
		defer f.load.end()
		defer f.close()
		for _, s := range steps {
			// The first step starts the fleet, so a run cannot leave it out.
			if s.number > 0 {
				if !w.inject("%s", s.name) {
					continue
				}
			}
			s.do(f, s.rng)
			f.sleep(s.pause)
		}
		f.check()
	})
}

// newFleet returns a random fleet, whose processes do not run yet.
func newFleet(w *world) *fleet {
	f := emptyFleet(w)
	f.platform = []platform{machines, statefulSet, deployment}[w.rng.IntN(3)]
	f.durable = f.platform != deployment && w.rng.IntN(2) == 0
	switch os.Getenv("DISTLOCK_FLEETS") {
	case "memory":
		f.durable = false
	case "durable":
		f.durable = true
		if f.platform == deployment {
			f.platform = statefulSet
		}
	}
	if w.rng.IntN(4) == 0 {
		f.voters = 5
	}
	size := []int{1, 2, 3, 3, 3, 3, 4, 5, 5, 6, 7, 9}[w.rng.IntN(12)]
	f.expect = size/2 + 1
	f.replicas = f.newReplicas(size)
	f.configure(f.replicas...)
	f.record("%d processes on %s, %s, with %d voters", len(f.replicas), f.platform, map[bool]string{true: "durable", false: "in memory"}[f.durable], f.voters)
	return f
}
