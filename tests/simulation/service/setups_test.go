//go:build long || slowbuild

package service_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/godistlock/distlock/distlocktest"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// setup is one of the documented ways to deploy a service.
type setup struct {
	name        string
	hasWitness  bool // otherwise the processes have DataDirs, and restart on the same machines
	hasPlatform bool
}

var setups = []setup{
	{name: "kubernetes", hasWitness: true, hasPlatform: true},
	{name: "database", hasWitness: true},
	{name: "machines"},
}

const replicas = 3

// fleet is the service's processes and their orchestrator. Only the test's goroutine uses it.
type fleet struct {
	*world.World
	setup
	ledger    *ledger
	witness   *distlocktest.Witness
	exited    *exitedPods
	processes []*process
	runs      int // how many processes have started
}

func startFleet(w *world.World, s setup) *fleet {
	f := &fleet{World: w, setup: s, ledger: newLedger(w), witness: distlocktest.NewWitness(), exited: new(exitedPods)}
	if !s.hasWitness {
		w.Add(replicas, world.DefaultSessionTTL, world.OnDisk, world.Restarts)
	}
	for slot := range replicas {
		f.processes = append(f.processes, f.start(slot))
	}
	return f
}

// start starts a process in the given slot. With a witness, it gets a new name and address.
func (f *fleet) start(slot int) *process {
	f.runs++
	if !f.hasWitness {
		return startProcess(f.Members[slot], f.ledger, f.runs)
	}
	m := f.NewMember()
	world.DefaultSessionTTL(m)
	m.Config.Witness = f.witness
	if f.hasPlatform {
		m.Config.Platform = pod{f.exited, m.Config.Name, fmt.Sprint("node-", slot)}
	}
	return startProcess(m, f.ledger, f.runs)
}

func (f *fleet) shutDown(p *process) {
	p.shutDown()
	f.exited.add(p.Config.Name)
}

// awaitReady blocks until each process passes its readiness probe, as an orchestrator does.
func (f *fleet) awaitReady(limit time.Duration, processes ...*process) {
	for _, p := range processes {
		f.Within(limit, p.id+" is ready", func() bool { code, _ := p.Ready(); return code == 200 })
	}
}

// rollOut replaces the processes one at a time. A new pod starts before the old one stops.
func (f *fleet) rollOut() {
	for slot, old := range f.processes {
		if !f.hasWitness {
			f.shutDown(old)
		}
		f.processes[slot] = f.start(slot)
		f.awaitReady(2*time.Minute, f.processes[slot])
		if f.hasWitness {
			f.shutDown(old)
		}
	}
}

// restartDelay is how long a killed process stays down.
const restartDelay = 2 * time.Second

// crash kills the leader and n-1 other processes, and replaces them.
func (f *fleet) crash(n int) {
	leader := f.Leader()
	first := slices.IndexFunc(f.processes, func(p *process) bool { return p.Member == leader })
	for i := range n {
		p := f.processes[(first+i)%replicas]
		p.kill()
		f.exited.add(p.Config.Name)
	}
	time.Sleep(restartDelay)
	for i := range n {
		slot := (first + i) % replicas
		f.processes[slot] = f.start(slot)
	}
}

// stopAll shuts all processes down concurrently.
func (f *fleet) stopAll() {
	var stops sync.WaitGroup
	for _, p := range f.processes {
		stops.Go(func() { f.shutDown(p) })
	}
	stops.Wait()
}

func (f *fleet) restartAll() {
	f.stopAll()
	time.Sleep(restartDelay)
	for slot := range f.processes {
		f.processes[slot] = f.start(slot)
	}
}

func (f *fleet) failWitness(d time.Duration) {
	f.witness.Hang()
	time.Sleep(d)
	f.witness.Heal()
}

// exitedPods is what the API server knows. It is safe for concurrent use.
type exitedPods struct {
	mu    sync.Mutex // guards names
	names []string
}

func (e *exitedPods) add(name string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.names = append(e.names, name)
}

// pod is a distlock.Platform.
type pod struct {
	exited     *exitedPods
	name, node string
}

func (p pod) Self(context.Context) (id, machine string, err error) { return p.name, p.node, nil }

func (p pod) Gone(_ context.Context, id string) (bool, error) {
	p.exited.mu.Lock()
	defer p.exited.mu.Unlock()
	return slices.Contains(p.exited.names, id), nil
}
