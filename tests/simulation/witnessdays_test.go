package simulation_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
	"github.com/godistlock/distlock/internal/bootstrap/protocol"
	"github.com/godistlock/distlock/internal/bootstrap/witness"
	"github.com/godistlock/distlock/internal/harness/testhook"
)

// This file plays the bad days of onecluster_test.go with a witness, which has troubles of its own.
// The operator keeps to no condition about discovery, Expect or Reform. Still the key never has two
// holders, no fence falls, and a fleet in memory recovers by itself.

// takeoverSlack is what a recovery may take beyond WitnessTimeout and SessionTTL.
const takeoverSlack = 5 * time.Second

const (
	tookOver      dayEvent = "a process took the record over"
	endedCleanly  dayEvent = "a cluster recorded its clean end"
	witnessAdded  dayEvent = "a rolling update added the witness"
	lateSwap      dayEvent = "a swap took effect after its caller had timed out"
	behindFounder dayEvent = "a process whose clock was a day or more behind took the record over"
	detachedKept  dayEvent = "a durable cluster kept its detached lock"
)

func TestVirtualBadDaysWithAWitness(t *testing.T) {
	events := countEvents(t, tookOver, endedCleanly, witnessAdded, lateSwap, behindFounder, detachedKept, nextCluster, reformNeeded)
	virtual(t, 150, func(w *world) {
		ctx, cancel := context.WithCancel(context.Background())
		d := newWitnessDay(ctx, w)
		defer func() {
			d.endAll(cancel)
			events.add(d.seen)
			if w.t.Failed() {
				w.t.Logf("sequence:\n%s", strings.Join(d.sequence, "\n"))
			}
		}()
		d.play()
	})
}

// witnessDay is one run. Only the test's goroutine uses its fields, except as noted.
type witnessDay struct {
	*badDay
	witness *faultyWitness
	adding  bool          // new processes have no witness yet
	adopted bool          // the witness decides, from the start or since the end of addWitness
	peers   []string      // Peers of the next process
	timeout time.Duration // WitnessTimeout of the next process
	ttl     time.Duration // SessionTTL of the next process
	slowest float64       // the rates of all clocks are from this to 1.2 times this

	longestTimeout, longestTTL time.Duration // of the whole day

	detached distlock.Fence // of the lock that a durable cluster must keep, or 0
	reformed bool           // Reform was called
	dirLost  bool           // a DataDir has gone for good
	stored   witness.Record // guarded by mu
}

var (
	rightPeers = []string{"shop.test:7950"}
	wrongPeers = []string{"10.9.9.9:7950"}
)

func newWitnessDay(ctx context.Context, w *world) *witnessDay {
	d := &witnessDay{badDay: emptyDay(ctx, w, false)}
	d.strict, d.setUp = true, d.setUpReplica
	d.witness = &faultyWitness{ctx: ctx, store: distlocktest.NewWitness(), swapped: d.noteSwap, rng: w.rngFor(0, 1)}
	d.slowest = oneOf(d.rng, 1/1.2, 1/1.2, 0.92, 1)
	size := oneOf(d.rng, 1, 1, 2, 2, 2, 3, 3, 3, 3, 3, 3, 4, 4, 5, 7)
	d.voters, d.durable, d.adding = oneOf(d.rng, 1, 3, 3, 3, 3, 3, 3, 5), d.oneIn(5), d.oneIn(8)
	d.platform, d.peers = oneOf(d.rng, deployment, deployment, deployment, statefulSet, machines), oneOf(d.rng, nil, nil, nil, rightPeers, wrongPeers)
	if d.durable && d.platform != machines { // all addresses can change at once
		d.platform, d.peers = statefulSet, rightPeers
	}
	d.adopted = !d.adding
	if d.adding {
		size = min(size, 4)
		d.peers, d.expect = rightPeers, size
	}
	d.chooseTimes()
	for i := range size {
		r := d.create("", d.directory(""), false)
		r.cfg.NoVote = i > 0 && !d.adding && d.oneIn(8)
		d.replicas = append(d.replicas, r)
	}
	d.record("%d processes on %s; Voters %d, Peers %v, %s%s%s", size, d.platform, d.voters, d.peers, d.times(),
		ifTrue(d.durable, ", durable"), ifTrue(d.adding, ", without a witness"))
	return d
}

// chooseTimes selects the timeouts of the processes that start from now on.
func (d *witnessDay) chooseTimes() {
	d.timeout, d.ttl = oneOf[time.Duration](d.rng, 2, 2, 2, 3, 4)*time.Second, oneOf[time.Duration](d.rng, 2, 2, 2, 2, 5)*time.Second
	d.longestTimeout, d.longestTTL = max(d.longestTimeout, d.timeout), max(d.longestTTL, d.ttl)
}

func (d *witnessDay) times() string {
	return "WitnessTimeout " + d.timeout.String() + ", SessionTTL " + d.ttl.String()
}

// setUpReplica gives a new replica its clocks and its configuration.
func (d *witnessDay) setUpReplica(l *listing) {
	// Each range of rates contains 1, because the wait for a takeover runs on Go's timers.
	rate, behind := d.slowest*oneOf(d.rng, 1, 1.1, 1.2), oneOf[time.Duration](d.rng, 0, 0, 24, 48)*time.Hour
	if !d.adopted && len(d.replicas) == 1 { // only the clock carries the fences over its restart
		behind = 0
	}
	l.clock.SetRate(rate)
	l.hooks.Wall = func() time.Time { return time.Now().Add(-behind) }
	d.w.note("m%d is %s; its clock has the rate %.2f and is %s behind", l.i, l.name, rate, behind)
	d.settings(l.replica)(&l.cfg)
	d.workers.Go(func() { d.keepSecondKey(l) }) // ends with ctx
}

// keepSecondKey takes a second key, and keeps it until it is lost or the process is to stop. So a
// holder relies on each cluster until the last moment.
func (d *witnessDay) keepSecondKey(l *listing) {
	for sleepWithin(d.ctx, 100*time.Millisecond) {
		c := l.cluster()
		if c == nil {
			continue
		}
		ctx, asked := *l.wanted.Load(), d.w.history.beginCall()
		lock, err := c.Lock(ctx, "kept")
		if err != nil {
			continue
		}
		var h *hold
		d.locked(func() { h = d.checkLocked(l, asked, lock) })
		select {
		case <-lock.Done():
		case <-ctx.Done():
			if h != nil {
				d.w.history.releasing(h)
			}
			_ = lock.Unlock(d.ctx) // an error means that the lock was lost meanwhile
		}
	}
}

// settings returns a function that gives r the present configuration of the fleet.
func (d *witnessDay) settings(r *replica) func(*distlock.Config) {
	peers, timeout, ttl, expect, secret, hasWitness := d.peers, d.timeout, d.ttl, d.expect, d.secret, !d.adding
	return func(cfg *distlock.Config) {
		cfg.Peers, cfg.SessionTTL, cfg.Expect, cfg.JoinTimeout = peers, ttl, expect, 0
		cfg.Secret, cfg.Insecure = secret, secret == ""
		if hasWitness {
			cfg.Witness, cfg.WitnessTimeout = faultyAccess{d.witness, r}, timeout
		}
	}
}

// noteSwap logs and counts the swaps that are more than a beat.
func (d *witnessDay) noteSwap(r *replica, record witness.Record, late bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	was := d.stored
	d.stored = record
	isMoreThanABeat := record.Cluster != was.Cluster || record.HasEnded() != was.HasEnded() || record.IsDurable() != was.IsDurable()
	if isMoreThanABeat || late {
		d.w.note("m%d swaps%s: %+v", r.i, ifTrue(late, " late"), record)
	}
	takeover := record.Takeovers > was.Takeovers
	for event, happened := range map[dayEvent]bool{
		tookOver: takeover, behindFounder: takeover && time.Since(r.hooks.Now()) > 0, endedCleanly: record.HasEnded(), lateSwap: late,
	} {
		if happened {
			d.seen[event] = true
		}
	}
}

func (d *witnessDay) play() {
	first := !d.adding && d.oneIn(6)
	if !first {
		d.startAll()
		d.checkRecovery()
		d.takeDetached()
		d.sleep(randomDuration(d.rng, 2*time.Second))
	}
	if d.adding {
		d.addWitness()
	}
	d.incident(first)
	for i := 0; i < 2 && d.oneIn(3); i++ {
		d.sleep(randomDuration(d.rng, 4*time.Second))
		d.incident(false)
	}
	d.checkRecovery()
	d.checkDetached()
	for _, line := range d.w.logs.take() {
		if text := line.String(); strings.Contains(text, "stopped by itself") {
			d.w.errorf("%s", text)
		}
	}
}

// addWitness is a rolling update that keeps Peers. No process starts while another is in trouble,
// because the conditions of docs/guarantees.md apply until the cluster has adopted the witness.
func (d *witnessDay) addWitness() {
	d.adding, d.expect = false, oneOf(d.rng, 0, d.expect)
	d.record("a rolling update adds the witness, with Expect %d", d.expect)
	d.troubleWitness(d.pick(d.rng, 1))
	for _, r := range slices.Clone(d.replicas) {
		next := d.renew(r, true, 100*time.Millisecond)
		d.settle()
		for began := time.Now(); !next.isReady(); d.sleep(badDayPollEvery) {
			// The witness can hold the update back.
			if time.Since(began) > takeoverSlack {
				d.witness.heal()
			}
			if time.Since(began) > servedWithin {
				d.failUnserved("the update stops", next)
			}
		}
	}
	d.expect = 0
	if d.oneIn(2) {
		d.sleep(randomDuration(d.rng, time.Second))
		kind, some := oneOf(d.rng, arePaused, areCutOff, areCutOneWay), d.pick(d.rng, 1+d.rng.IntN(2))
		d.record("%s are %s", names(some), kind)
		d.troubleProcesses(some, kind)
		d.troubleNetwork(some, kind, 0)
		d.troubleWitness(some)
		d.sleep(randomDuration(d.rng, 3*d.timeout))
		d.endTrouble(some, kind)
	}
	d.witness.heal()
	d.record("the update is over, and all is well")
	for began := time.Now(); slices.ContainsFunc(d.replicas, ignoresWitness); d.sleep(badDayPollEvery) {
		if time.Since(began) > servedWithin {
			d.failUnserved("the cluster does not adopt the witness", d.replicas...)
		}
	}
	d.adopted = true
	d.locked(func() { d.seen[witnessAdded] = true })
}

// ignoresWitness reports whether r has not joined, or votes and does not know of the witness.
func ignoresWitness(r *replica) bool {
	c := r.cluster()
	return c == nil || c.Status().Role == distlock.Voter && !testhook.Inspect(c).Node.LocalRaft.Witnessed()
}

// troubleWitness selects a trouble of the witness, or none. It affects all processes, some, or all
// but some.
func (d *witnessDay) troubleWitness(some []*replica) {
	trouble := oneOf(d.rng, witnessWorks, witnessWorks, witnessIsSlow, witnessIsDown, witnessHangs, witnessLosesReplies, witnessIsLate, witnessIsErratic)
	d.setWitness(trouble, oneOf(d.rng, "all", "only", "all but"), some)
}

func (d *witnessDay) setWitness(trouble witnessTrouble, whom string, some []*replica) {
	delay := oneOf(d.rng, d.timeout/16, d.timeout/6, d.timeout/3)
	d.witness.set(trouble, delay, func(r *replica) bool { return whom == "all" || slices.Contains(some, r) == (whom == "only") })
	if trouble != witnessWorks {
		d.record("the witness %s (%s) for %s %s", trouble, delay, whom, ifTrue(whom != "all", names(some)))
	}
}

// incident troubles some processes and the witness for a while. Meanwhile the operator acts on the
// other processes.
func (d *witnessDay) incident(first bool) {
	kind := oneOf(d.rng, arePaused, arePaused, areSlow, areCutOff, areCutOff, areCutOneWay, areDown, areOff)
	if first {
		kind = oneOf(d.rng, areSlow, areCutOff, areCutOneWay)
	}
	affected := d.pick(d.rng, oneOf(d.rng, 0, 1+d.rng.IntN(len(d.replicas)), 1+d.rng.IntN(len(d.replicas))))
	// Most troubles end near a takeover or near the first grant after it.
	lasts := oneOf(d.rng, 0, d.timeout, d.timeout+d.ttl, d.timeout+d.ttl) + randomDuration(d.rng, 3*time.Second)
	// An island is cut off from the other processes and from the witness. There a cluster can keep
	// its majority and its holders while another one replaces it.
	island := d.oneIn(3)
	if island {
		kind, affected = areCutOff, d.pick(d.rng, len(d.replicas)-d.rng.IntN(1+len(d.replicas)/2))
		lasts = d.timeout + d.ttl + randomDuration(d.rng, 5*time.Second)
	}
	others := slices.DeleteFunc(slices.Clone(d.replicas), func(r *replica) bool { return slices.Contains(affected, r) })
	ends, delay := time.Now().Add(lasts), 100*time.Millisecond+randomDuration(d.rng, time.Second)
	d.record("for %s, [%s] are %s", lasts, names(affected), kind)
	d.troubleProcesses(affected, kind)
	d.troubleNetwork(affected, kind, delay)
	if island {
		d.setWitness(oneOf(d.rng, witnessIsDown, witnessHangs, witnessHangs, witnessIsLate, witnessIsErratic), "only", affected)
	} else {
		d.troubleWitness(affected)
	}
	if first {
		d.startAll()
	}
	d.sleep(randomDuration(d.rng, oneOf(d.rng, 100*time.Millisecond, time.Second)))

	peers := d.peers
	d.changeSettings()
	started := d.act(others)
	d.troubleNetwork(affected, kind, delay)
	if d.oneIn(4) {
		d.sleep(time.Until(ends) / 2)
		d.troubleWitness(oneOf(d.rng, affected, d.pick(d.rng, 1)))
	}
	if r := d.pick(d.rng, 1)[0]; d.oneIn(5) && !r.clock.Stopped() {
		// A DataDir that was never used refuses the file of Reform.
		d.sleep(time.Until(ends) / 2)
		if r.present.Load() != nil {
			d.reformed = true // also a call that fails may have an effect
			d.reform(r, "by mistake")
		}
	}
	d.sleep(time.Until(ends))

	d.record("the trouble ends")
	d.endTrouble(affected, kind)
	d.witness.heal()
	// The operator corrects a Secret, and the Peers of a durable fleet. A fleet in memory keeps wrong
	// Peers, because it must recover through the witness alone.
	if d.secret != "" || d.durable && !slices.Equal(peers, d.peers) {
		d.secret, d.peers = "", peers
		for _, r := range started {
			d.restartWithSettings(r, d.oneIn(4), 0)
		}
	}
}

// changeSettings may change the configuration of the processes that start from now on.
func (d *witnessDay) changeSettings() {
	switch d.rng.IntN(12) {
	case 0, 1, 2:
		d.chooseTimes()
		d.record("new processes get %s", d.times())
	case 3, 4:
		d.peers = oneOf(d.rng, nil, wrongPeers)
		d.record("new processes get the Peers %v", d.peers)
	case 5:
		d.secret = strings.Repeat("secret", 8)
		d.record("new processes get a Secret that the others lack")
	}
}

// act starts, stops or replaces processes, and returns those that start. It stops only some.
func (d *witnessDay) act(some []*replica) (started []*replica) {
	action := d.rng.IntN(8)
	// Without a process to stop, the operator adds processes more often.
	wantsMore := action < 2 || len(some) == 0 && action < 6
	switch {
	case wantsMore && len(d.replicas) < 7:
		for range 1 + d.rng.IntN(2) {
			r := d.create("", d.directory(""), false)
			d.start(r, randomDuration(d.rng, 300*time.Millisecond))
			started = append(started, r)
		}
		d.record("%s are added", names(started))
		d.replicas = append(d.replicas, started...)
	case action == 2:
		gone := without(some, d.replicas[0]) // that one may vote
		d.dirLost = d.dirLost || len(gone) > 0
		d.scaleDown(gone, d.oneIn(2))
	case action < 7:
		graceful, all := d.oneIn(3), d.oneIn(2)
		// After a long pause, the last process has left before the first one starts.
		down := oneOf(d.rng, 0, 0, 2*time.Second)
		for _, r := range some {
			if all || graceful || !d.oneIn(3) {
				started = append(started, d.renew(r, graceful, down+randomDuration(d.rng, 500*time.Millisecond)))
			}
		}
	}
	return started
}

// renew stops r, and returns the replica that starts in its place with the present configuration.
func (d *witnessDay) renew(r *replica, graceful bool, down time.Duration) *replica {
	loses := d.durable && !graceful && d.oneIn(5)
	if !loses && (d.platform == machines || d.oneIn(5)) {
		d.restartWithSettings(r, graceful, down)
		return r
	}
	name, dir := ifTrue(d.platform == statefulSet, r.name), r.cfg.DataDir
	if loses {
		name, dir, d.dirLost = "", d.directory(""), true
	}
	next := d.create(name, dir, false)
	next.cfg.NoVote = r.cfg.NoVote
	d.record("%s is replaced by %s at %s%s%s", r.name, next.name, next.ip, ifTrue(graceful, ", gracefully"), ifTrue(loses, ", with an empty DataDir"))
	d.replaceWith(r, next, graceful, down)
	return next
}

func (d *witnessDay) restartWithSettings(r *replica, graceful bool, down time.Duration) {
	d.record("%s restarts in place%s", r.name, ifTrue(graceful, ", gracefully"))
	d.restart(r, graceful, 0, down, d.settings(r))
}

// checkRecovery checks that one cluster soon serves all processes, with rising fences. Only a
// durable cluster that has lost a voter's log may need an operator.
func (d *witnessDay) checkRecovery() {
	d.settle()
	d.record("the last fault is over")
	limit := d.longestTimeout + d.longestTTL + takeoverSlack
	if d.durable || !d.adopted {
		limit += oneClusterWithin
	}
	// A first start with Peers waits like any new cluster, also for a founder that has died.
	if len(d.peers) > 0 && (witnessed{d.w, d.witness.store}).record().Cluster.IsZero() {
		limit += 2 * protocol.DefaultTimeouts().GiveUp
	}
	_, unserved := d.served(limit)
	mayNeedReform := d.durable && (d.dirLost || d.reformed)
	for i := 0; mayNeedReform && i < 3 && len(unserved) > 0; i++ {
		d.reformed = true
		d.reformAsAdvised(unserved, i > 1)
		_, unserved = d.served(limit)
	}
	if len(unserved) > 0 {
		if more, still := d.served(servedWithin); len(still) == 0 {
			d.failUnserved("served late, "+more.String()+" after the limit of "+limit.String(), unserved...)
		}
		d.failUnserved("not served within "+(limit+servedWithin).String(), unserved...)
	}
	if clusters := d.w.clusters(); len(clusters) != 1 {
		d.w.fatalf("several clusters: %v", clusters)
	}
	r, asked := d.replicas[0], d.w.history.beginCall()
	lock := r.lock("probe")
	d.w.history.releasing(d.w.history.granted(r.i, asked, lock))
	d.w.unlock(lock)
}

// reformAsAdvised calls Reform on a waiting replica, preferably one whose error advises it. A
// process that does not know the voters refuses, unless the call names those that have stopped.
func (d *witnessDay) reformAsAdvised(waiting []*replica, namesGone bool) {
	var gone []string
	for _, r := range d.created {
		if namesGone && !slices.ContainsFunc(d.replicas, func(o *replica) bool { return o.name == r.name }) {
			gone = append(gone, r.name)
		}
	}
	advised, _ := split(waiting, advises("Reform"))
	if slices.ContainsFunc(append(advised, waiting...), func(r *replica) bool { return d.reform(r, "which has no leader", gone...) }) {
		d.locked(func() { d.seen[reformNeeded] = true })
	}
}

// failUnserved ends the test, and records what some say about their wait.
func (d *witnessDay) failUnserved(what string, some ...*replica) {
	for _, r := range some {
		problem := r.lastProblem()
		if c := r.cluster(); c != nil {
			problem = c.Status().Reason + "; it sees " + describeMembers(c.Status())
		}
		d.record("%s: %s", r.name, problem)
	}
	d.w.fatalf("%s: %s", what, names(some))
}

func (d *witnessDay) takeDetached() {
	if !d.durable {
		return
	}
	lock, err := d.replicas[0].cluster().Lock(d.w.until(servedWithin), "detached", distlock.Detached(24*time.Hour))
	if err != nil {
		d.w.fatalf("the detached lock: %v", err)
	}
	d.detached = lock.Fence()
}

// checkDetached checks that a durable cluster has kept its lock, unless Reform was called.
func (d *witnessDay) checkDetached() {
	if d.detached == 0 || d.reformed {
		return
	}
	if err := d.replicas[0].cluster().CheckFence(d.w.until(servedWithin), "detached", d.detached); err != nil {
		d.w.fatalf("the detached lock is lost without Reform: %v", err)
	}
	d.locked(func() { d.seen[detachedKept] = true })
}
