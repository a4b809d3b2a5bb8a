package simulation_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/harness/fixture"
	"github.com/godistlock/distlock/internal/wire"
)

// This file has a fleet of processes, and the orchestrator that starts, stops and replaces them as
// systemd or Kubernetes would. The tests of the operators, the bad days and the swarm build on it.

const (
	stopTimeout = 30 * time.Second // between SIGTERM and SIGKILL
	readyFor    = 10 * time.Second // minReadySeconds
	readyWithin = 2 * time.Minute  // after that a rolling update stops
)

// platform determines which state survives the replacement of a process.
type platform string

const (
	machines    platform = "machines"      // its host, and so name, address and DataDir
	statefulSet platform = "a StatefulSet" // its name and its DataDir
	deployment  platform = "a Deployment"  // nothing
)

// fleet is a group of replicas and the orchestrator that runs them. Its methods are called by the
// test's own goroutine.
type fleet struct {
	w        *world
	platform platform
	durable  bool
	voters   int
	expect   int
	replicas []*replica // the replicas that should run
	created  []*replica // all replicas ever created
	load     *load
	names    *fixture.Resolver
	actions  sync.WaitGroup // background actions in progress
	repairs  []timedAction  // each ends a fault of the network or a pause
	sequence []string       // the steps so far, for the failure report
}

// timedAction is something that the test's goroutine does later, such as the repair of a fault.
type timedAction struct {
	at time.Time
	do func()
}

// replica is a process with its host: a machine or a pod.
type replica struct {
	*member
	name    string
	busy    chan struct{}                   // cap 1: full during a start or a stop
	present atomic.Pointer[instance]        // the current or last run of the process
	wanted  atomic.Pointer[context.Context] // ends with stop; nil before the first start
	stop    context.CancelFunc              // ends the supervisor; nil while nothing should run
	ended   chan struct{}
	problem atomic.Value // string: see lastProblem

	leaderlessJoin atomic.Pointer[time.Time] // when a Join last timed out because voters were missing

	// lost means that a process of this host has stopped without a goodbye and without a proof of
	// death. The next process on the host gives that proof if it runs for provenAfter.
	lost  bool
	began time.Time // when the last process started
}

// emptyFleet returns a fleet under a light load, without replicas.
func emptyFleet(w *world) *fleet {
	f := &fleet{w: w, names: &fixture.Resolver{}, voters: 3}
	w.names = f.names
	f.load = (&load{workers: 1, keys: 2, hold: 100 * time.Millisecond, onlyLocks: true, pause: 2 * time.Second}).begin(w)
	return f
}

// newFleetOf returns a fleet in memory, whose processes do not run yet.
func newFleetOf(w *world, on platform, size int) *fleet {
	f := emptyFleet(w)
	f.platform, f.expect = on, size/2+1
	f.replicas = f.newReplicas(size)
	f.configure(f.replicas...)
	return f
}

// close ends all processes. It prints the sequence if the test has failed.
func (f *fleet) close() {
	f.actions.Wait()
	for _, r := range f.created {
		r.end(false)
	}
	if f.w.t.Failed() {
		f.w.t.Logf("sequence:\n%s", strings.Join(f.sequence, "\n"))
	}
}

func randomDuration(rng *rand.Rand, most time.Duration) time.Duration {
	return time.Duration(rng.Int64N(int64(most))).Round(time.Millisecond)
}

func ifTrue(b bool, text string) string {
	if b {
		return text
	}
	return ""
}

func without(all []*replica, r *replica) []*replica {
	return slices.DeleteFunc(slices.Clone(all), func(o *replica) bool { return o == r })
}

func names(some []*replica) string {
	var all []string
	for _, r := range some {
		all = append(all, r.name)
	}
	return strings.Join(all, ", ")
}

// record adds a line to the description of the sequence.
func (f *fleet) record(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	f.w.note("step: %s", text)
	f.sequence = append(f.sequence, fmt.Sprintf("%8s %s", time.Since(f.w.began).Round(100*time.Millisecond), text))
}

// pick returns n replicas, or all if there are fewer.
func (f *fleet) pick(rng *rand.Rand, n int) []*replica {
	var some []*replica
	for _, i := range rng.Perm(len(f.replicas))[:min(n, len(f.replicas))] {
		some = append(some, f.replicas[i])
	}
	return some
}

// maxSize returns the greatest size of the fleet. It is limited, because Expect must stay more than
// half of it.
func (f *fleet) maxSize() int { return 2*f.expect - 1 }

// outnumbersExpect reports whether a stalled update has left more processes than maxSize. A step
// must not divide them, because each side could then start a cluster.
func (f *fleet) outnumbersExpect() bool { return len(f.replicas) > f.maxSize() }

// newReplicas returns n replicas with names that are free. A machine or volume of an earlier
// replica with that name is used again.
func (f *fleet) newReplicas(n int) []*replica {
	var all []*replica
	for f.platform == deployment && len(all) < n {
		all = append(all, f.newReplica(fmt.Sprintf("shop-%d", len(f.created)), ""))
	}
	for i := 0; len(all) < n; i++ {
		name := fmt.Sprintf("shop-%d", i)
		named := func(r *replica) bool { return r.name == name }
		if slices.ContainsFunc(f.replicas, named) {
			continue
		}
		earlier := slices.IndexFunc(f.created, named)
		switch {
		case earlier < 0:
			all = append(all, f.newReplica(name, f.directory("")))
		case f.platform == machines:
			r := f.created[earlier]
			r.cfg.DataDir = f.directory(r.cfg.DataDir)
			all = append(all, r)
		default:
			all = append(all, f.newReplica(name, f.directory(f.created[earlier].cfg.DataDir)))
		}
	}
	return all
}

// directory returns the previous DataDir of a replica, or a new one if it had none and the fleet is
// durable.
func (f *fleet) directory(before string) string {
	if before == "" && f.durable {
		return f.w.t.TempDir()
	}
	return before
}

func (f *fleet) newReplica(name, dir string) *replica {
	r := &replica{member: f.w.newMember(), name: name, busy: make(chan struct{}, 1)}
	r.cfg.Name, r.cfg.DataDir, r.cfg.Voters, r.cfg.Expect, r.cfg.SessionTTL = name, dir, f.voters, f.expect, fixture.DefaultSessionTTL
	r.proof = wire.Proof{Boot: "boot of " + r.ip, NetNS: "net:[" + r.ip + "]"}
	f.created = append(f.created, r)
	f.load.add(r.member)
	return r
}

// configure writes the present addresses of the fleet into the configuration of replicas that do
// not run.
func (f *fleet) configure(some ...*replica) {
	change := f.configuration()
	for _, r := range some {
		change(&r.cfg)
	}
}

// configuration returns a function that sets Peers for the present fleet.
func (f *fleet) configuration() func(*distlock.Config) {
	peers := []string{"shop.test:7950"}
	if f.platform == machines {
		peers = nil
		for _, r := range f.replicas {
			peers = append(peers, r.cfg.Bind)
		}
	}
	return func(cfg *distlock.Config) { cfg.Peers = peers }
}

// publish updates the DNS name of the fleet.
func (f *fleet) publish() {
	var ips []string
	for _, r := range f.replicas {
		ips = append(ips, r.ip)
	}
	f.names.Set("shop.test", ips...)
}

// background runs do in a goroutine after the earlier actions on r have finished.
func (f *fleet) background(r *replica, do func()) {
	f.publish()
	f.actions.Go(func() {
		r.busy <- struct{}{}
		defer func() { <-r.busy }()
		do()
	})
}

func (f *fleet) start(r *replica, after time.Duration) {
	f.background(r, func() {
		time.Sleep(after)
		r.run()
	})
}

// restart stops r and starts it again on its host, with changes to its configuration.
func (f *fleet) restart(r *replica, graceful bool, after, down time.Duration, changes ...func(*distlock.Config)) {
	changes = append([]func(*distlock.Config){f.configuration()}, changes...)
	f.background(r, func() {
		time.Sleep(after)
		r.end(graceful)
		time.Sleep(down)
		for _, change := range changes {
			change(&r.cfg)
		}
		r.run()
	})
}

// replace stops r permanently and starts its successor: on the rebooted machine, or in a new pod.
func (f *fleet) replace(r *replica, graceful bool, after, down time.Duration) *replica {
	if f.platform == machines {
		boot := wire.Proof{Boot: fmt.Sprintf("boot of %s at %s", r.ip, time.Since(f.w.began)), NetNS: r.proof.NetNS}
		dir := f.directory("")
		f.restart(r, graceful, after, down, func(cfg *distlock.Config) { r.proof, cfg.DataDir = boot, cmp.Or(cfg.DataDir, dir) })
		return r
	}
	var next *replica
	if f.platform == statefulSet {
		next = f.newReplica(r.name, f.directory(r.cfg.DataDir))
	} else {
		next = f.newReplicas(1)[0]
	}
	f.replicas[slices.Index(f.replicas, r)] = next
	f.configure(next)
	next.busy <- struct{}{} // later actions on next wait for its start
	f.background(r, func() {
		defer func() { <-next.busy }()
		time.Sleep(after)
		r.end(graceful)
		time.Sleep(down)
		next.run()
	})
	return next
}

// remove stops a replica that is no longer part of the fleet. During a fault the replica counts as
// lost, because a paused or partitioned process misses its goodbye.
func (f *fleet) remove(r *replica, graceful bool) {
	duringFault := len(f.repairs) > 0
	f.background(r, func() {
		r.end(graceful)
		r.lost = r.lost || duringFault
	})
}

// update is a rolling update. A Deployment starts each new pod before it stops an old one.
func (f *fleet) update(rng *rand.Rand, graceful, waits bool) {
	f.record("a rolling update begins; it %s and %s", map[bool]string{true: "stops processes gracefully", false: "kills processes"}[graceful],
		map[bool]string{true: "waits until each new one is ready", false: "does not wait for readiness"}[waits])
	for _, r := range slices.Clone(f.replicas) {
		var next *replica
		if f.platform == deployment {
			next = f.newReplicas(1)[0]
			f.replicas = append(f.replicas, next)
			f.configure(next)
			f.start(next, 0)
		} else {
			next = f.replace(r, graceful, 0, randomDuration(rng, 2*time.Second))
			f.settle()
		}
		if !waits {
			f.sleep(randomDuration(rng, 3*time.Second))
		} else if !f.becomesReady(next) {
			f.record("%s is not ready after %s: the update stops", next.name, readyWithin)
			return
		}
		if f.platform == deployment {
			f.replicas = without(f.replicas, r)
			f.remove(r, graceful)
		}
	}
	f.record("the rolling update is over")
}

// becomesReady waits until r has been ready for readyFor. It returns false after readyWithin.
func (f *fleet) becomesReady(r *replica) bool {
	since := time.Now()
	for began := since; time.Since(began) < readyWithin; f.sleep(time.Second) {
		if !r.isReady() {
			since = time.Now()
		} else if time.Since(since) >= readyFor {
			return true
		}
	}
	return false
}

func (r *replica) isReady() bool {
	if r.cluster() == nil {
		return false
	}
	code, _ := r.ready()
	return code == http.StatusOK
}

// later runs do after d, while the test's own goroutine is in sleep.
func (f *fleet) later(d time.Duration, do func()) {
	f.repairs = append(f.repairs, timedAction{time.Now().Add(d), do})
}

// sleep waits for d and ends the faults whose time is up.
func (f *fleet) sleep(d time.Duration) {
	for end := time.Now().Add(d); ; {
		f.repairs = slices.DeleteFunc(f.repairs, func(u timedAction) bool {
			if u.at.After(time.Now()) {
				return false
			}
			u.do()
			return true
		})
		next := end
		for _, u := range f.repairs {
			if u.at.Before(next) {
				next = u.at
			}
		}
		if !next.After(time.Now()) {
			return
		}
		time.Sleep(time.Until(next))
	}
}

// settle waits until no process is being started or stopped.
func (f *fleet) settle() {
	stopped := make(chan struct{})
	go func() { // ends with the actions, each of which is bounded
		defer close(stopped)
		f.actions.Wait()
	}()
	for {
		select {
		case <-stopped:
			return
		default:
			f.sleep(50 * time.Millisecond)
		}
	}
}

// run starts the process, and again whenever it ends by itself, as systemd and Kubernetes do.
func (r *replica) run() {
	if r.stop != nil {
		return
	}
	var ctx context.Context
	ctx, r.stop = context.WithCancel(context.Background())
	r.wanted.Store(&ctx)
	r.ended = make(chan struct{})
	r.began = time.Now()
	go func() { // ends with stop
		defer close(r.ended)
		for ctx.Err() == nil {
			process := &instance{Network: r.w.net.Host(r.ip)}
			r.present.Store(process)
			if err := r.joinAs(ctx, process); err != nil {
				r.noteProblem("join", err)
				if errors.Is(err, context.DeadlineExceeded) && strings.Contains(err.Error(), "missing voters") {
					now := time.Now()
					r.leaderlessJoin.Store(&now)
				}
			} else {
				c := r.cluster()
				select {
				case <-ctx.Done():
					return
				case <-c.Done():
				}
				r.noteProblem("stopped by itself", c.Err())
				r.clearCluster()
			}
			select {
			case <-ctx.Done():
			case <-time.After(time.Second):
			}
		}
	}()
}

// noteProblem logs err, and keeps it for the checks.
func (r *replica) noteProblem(what string, err error) {
	r.problem.Store(fmt.Sprintf("%s: %v", what, err))
	r.w.note("%s: %s: %v", r.name, what, err)
}

// lastProblem returns the text of the last error of Join, of a lock or of the Cluster, or "".
func (r *replica) lastProblem() string {
	text, _ := r.problem.Load().(string)
	return text
}

// clearCluster records that no process of r has joined.
func (r *replica) clearCluster() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.c = nil
}

// provenAfter is how long a process must run to prove the death of the one before it on its host.
const provenAfter = 10 * time.Second

// isLost reports whether nothing proves yet that an earlier process of r is dead.
func (r *replica) isLost() bool {
	return r.lost && (r.stop == nil || time.Since(r.began) < provenAfter)
}

// end stops the process: gracefully, or as SIGKILL does.
func (r *replica) end(graceful bool) {
	if r.stop == nil {
		return
	}
	r.lost = r.isLost() || !graceful
	if !graceful {
		r.w.history.crashed(r.i)
		if process := r.present.Load(); process != nil {
			process.Stop()
		}
		r.w.net.CloseHost(r.ip)
	}
	r.stop()
	<-r.ended
	r.stop = nil
	c := r.cluster()
	if c == nil {
		// A Join that ends without a session may find no leader that takes its stored vote.
		r.lost = r.lost || r.cfg.DataDir != ""
		return
	}
	if graceful {
		ctx, cancel := context.WithTimeout(context.Background(), stopTimeout-fixture.LeaveStepsTimeout)
		defer cancel()
		if err := c.Leave(ctx); err != nil {
			r.w.note("%s: leave: %v", r.name, err)
		}
	}
	_ = c.Close()
	r.clearCluster()
}

// lockOnce takes and releases a lock. It retries until ctx ends.
func (r *replica) lockOnce(ctx context.Context) bool {
	for ctx.Err() == nil {
		c := r.cluster()
		if c == nil {
			time.Sleep(50 * time.Millisecond)
			continue
		}
		attempt, cancel := context.WithTimeout(ctx, 10*time.Second)
		l, err := c.Lock(attempt, "served")
		if err == nil {
			err = l.Unlock(attempt)
		}
		cancel()
		if err == nil {
			return true
		}
		r.problem.Store(fmt.Sprintf("lock: %v", err))
		time.Sleep(time.Millisecond) // a process that is stopping fails at once
	}
	return false
}

func describeMembers(s distlock.Status) string {
	var all []string
	for _, m := range s.Members {
		all = append(all, fmt.Sprintf("%s (%s, %s)", m.Name, m.Role, m.State))
	}
	return strings.Join(all, ", ")
}

// served waits until every replica has taken a lock. It returns how long that took, and the
// replicas that had no lock within limit.
func (f *fleet) served(limit time.Duration) (took time.Duration, unserved []*replica) {
	began := time.Now()
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	ok := make([]bool, len(f.replicas))
	var wg sync.WaitGroup
	for i, r := range f.replicas {
		wg.Go(func() { ok[i] = r.lockOnce(ctx) })
	}
	wg.Wait()
	for i, r := range f.replicas {
		if !ok[i] {
			unserved = append(unserved, r)
		}
	}
	return time.Since(began), unserved
}
