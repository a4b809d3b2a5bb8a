package service

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/godistlock/distlock/tests/simulation/world"
)

const (
	// restartDelay is how long a process stays down. It is the RestartSec of the manual's unit.
	restartDelay = 2 * time.Second
	// probePeriod is how often the orchestrator probes a process that is starting.
	probePeriod = time.Second
)

// Fleet is a service's processes and their orchestrator. Call its methods only from the test's
// goroutine.
type Fleet struct {
	*world.World
	Setup     Setup
	Processes [Replicas]*Process // the current ones

	program Program
	store   *store
	pods    *pods
	all     []*Process // including those that have exited
}

// NewFleet returns a fleet that has never run. Its first event must be [Fleet.FirstStart], and the
// caller must call [Fleet.Close].
func NewFleet(w *world.World, s Setup, program Program) *Fleet {
	f := &Fleet{World: w, Setup: s, program: program, store: newStore(w, s), pods: &pods{addresses: map[string]string{}}}
	w.Names = &f.pods.dns
	return f
}

// Close shuts the processes down, and waits for all of the program's goroutines.
func (f *Fleet) Close() {
	f.stopAll()
	for _, p := range f.all {
		p.requests.Wait()
		p.jobs.Wait()
	}
}

// start starts a process in the given slot. Only on fixed machines does it get its predecessor's
// host.
func (f *Fleet) start(slot int) {
	p := &Process{Run: len(f.all) + 1}
	if old := f.Processes[slot]; old != nil && f.Setup == Machines {
		p.Member = old.Member
	} else {
		p.Member = f.newMember(slot)
	}
	if f.Setup == Kubernetes {
		f.pods.add(p.Member)
	}
	p.ctx, p.signal = context.WithCancel(context.Background())
	p.Cluster = p.Member.Start()
	f.Processes[slot], f.all = p, append(f.all, p)
	f.program(p)
}

func (f *Fleet) startAll() {
	for slot := range Replicas {
		f.start(slot)
	}
}

// stop shuts p down gracefully. It may run in any goroutine.
func (f *Fleet) stop(p *Process) {
	if f.Setup == Kubernetes {
		time.Sleep(preStop)
		defer f.pods.remove(p.Member)
	}
	p.shutDown()
}

// stopAll shuts all running processes down concurrently.
func (f *Fleet) stopAll() {
	var stops sync.WaitGroup
	for _, p := range f.all {
		if p.ctx.Err() == nil {
			stops.Go(func() { f.stop(p) })
		}
	}
	stops.Wait()
}

// awaitStartup blocks until p passes the probes that a rollout waits for.
func (f *Fleet) awaitStartup(p *Process) {
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); {
		time.Sleep(probePeriod)
		if p.passes("/startupz") && (f.Setup != Machines || p.passes("/readyz")) {
			return
		}
	}
	f.Fatalf("%s stalls the rollout", p.Name())
}

// rollOut replaces the processes one at a time. With a witness, a new process starts before the
// old one stops, and the rollout doesn't wait for that one to exit.
func (f *Fleet) rollOut() {
	var stops sync.WaitGroup
	defer stops.Wait()
	for slot, old := range f.Processes {
		if f.Setup == Machines {
			f.stop(old)
		}
		f.start(slot)
		f.awaitStartup(f.Processes[slot])
		if f.Setup != Machines {
			stops.Go(func() { f.stop(old) })
		}
	}
}

// crash kills the leader and n-1 other processes, and replaces them.
func (f *Fleet) crash(n int) {
	leader := f.Leader()
	first := slices.IndexFunc(f.Processes[:], func(p *Process) bool { return p.Member == leader })
	for i := range n {
		p := f.Processes[(first+i)%Replicas]
		p.kill()
		if f.Setup == Kubernetes {
			f.pods.remove(p.Member)
		}
	}
	time.Sleep(restartDelay)
	for i := range n {
		f.start((first + i) % Replicas)
	}
}

func (f *Fleet) restartAll() {
	f.stopAll()
	time.Sleep(restartDelay)
	f.startAll()
}

func (f *Fleet) failWitness(d time.Duration) {
	f.store.Hang()
	time.Sleep(d)
	f.store.Heal()
}
