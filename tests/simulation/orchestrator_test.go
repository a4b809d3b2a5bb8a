package simulation_test

import (
	"context"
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
// systemd or Kubernetes would. The swarm builds on it.

const stopTimeout = 30 * time.Second // between SIGTERM and SIGKILL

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
	sequence []string       // the steps so far, for the failure report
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
}

// newStatefulSet returns a fleet in memory under a light load, whose processes do not run yet.
func newStatefulSet(w *world, size int) *fleet {
	f := &fleet{w: w, names: &fixture.Resolver{}, platform: statefulSet, voters: 3, expect: size/2 + 1}
	w.names = f.names
	f.load = (&load{workers: 1, keys: 2, hold: 100 * time.Millisecond, onlyLocks: true, pause: 2 * time.Second}).begin(w)
	for i := range size {
		f.replicas = append(f.replicas, f.newPod(fmt.Sprintf("shop-%d", i)))
	}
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

// directory returns a new DataDir, or "" if the fleet is in memory.
func (f *fleet) directory() string {
	if !f.durable {
		return ""
	}
	return f.w.t.TempDir()
}

func (f *fleet) newReplica(name, dir string) *replica {
	r := &replica{member: f.w.newMember(), name: name, busy: make(chan struct{}, 1)}
	r.cfg.Name, r.cfg.DataDir, r.cfg.Voters, r.cfg.Expect, r.cfg.SessionTTL = name, dir, f.voters, f.expect, fixture.DefaultSessionTTL
	r.proof = wire.Proof{Boot: "boot of " + r.ip, NetNS: "net:[" + r.ip + "]"}
	f.created = append(f.created, r)
	f.load.add(r.member)
	return r
}

// newPod returns a replica in memory that finds the others by the fleet's DNS name.
func (f *fleet) newPod(name string) *replica {
	r := f.newReplica(name, "")
	r.cfg.Peers = rightPeers
	return r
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

// replacePod kills r, and starts a pod with its name at another address.
func (f *fleet) replacePod(r *replica) {
	next := f.newPod(r.name)
	f.replicas[slices.Index(f.replicas, r)] = next
	next.busy <- struct{}{} // later actions on next wait for its start
	f.background(r, func() {
		defer func() { <-next.busy }()
		r.end(false)
		next.run()
	})
}

func (r *replica) isReady() bool {
	if r.cluster() == nil {
		return false
	}
	code, _ := r.ready()
	return code == http.StatusOK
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
			time.Sleep(50 * time.Millisecond)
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
	go func() { // ends with stop
		defer close(r.ended)
		for ctx.Err() == nil {
			process := &instance{Network: r.w.net.Host(r.ip)}
			r.present.Store(process)
			if err := r.joinAs(ctx, process); err != nil {
				r.noteProblem("join", err)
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

// end stops the process: gracefully, or as SIGKILL does.
func (r *replica) end(graceful bool) {
	if r.stop == nil {
		return
	}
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
