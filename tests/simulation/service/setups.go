package service

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/sim/simhost"
	"github.com/godistlock/distlock/internal/testkit/fixture"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// Setup is one of the documented ways to deploy a service.
type Setup string

const (
	// Kubernetes is examples/kubernetes/deployment.yaml with incluster.Configure.
	Kubernetes Setup = "kubernetes"
	// Database is the setup of docs/database-witness.md, on a platform that gives
	// each process a new name and address.
	Database Setup = "database"
	// Machines is the setup of docs/fixed-machines.md, with a DataDir and no witness.
	Machines Setup = "machines"
)

// Setups lists every Setup.
var Setups = []Setup{Kubernetes, Database, Machines}

// HasWitness reports whether the processes use a witness instead of a DataDir.
func (s Setup) HasWitness() bool { return s != Machines }

const (
	// Replicas is the number of processes.
	Replicas = 3

	group           = "shop"
	port            = ":7950"
	secret          = "q0Zr8mXv3TfK1yLh6NcB9wEu4JdS7aPg2VoI5xRbMkY="
	headlessService = group + "-locks"
	// preStop is the Deployment's delay between a pod's deletion and its SIGTERM.
	preStop = 3 * time.Second
)

// newMember returns the host of a new process in the given slot. Its Config has only the settings
// that the setup's instructions name, and a Name that is as long as the default would be.
func (f *Fleet) newMember(slot int) *world.Member {
	m := f.NewMember()
	m.Config = distlock.Config{Group: group, Bind: port, Secret: secret, Logger: m.Config.Logger}
	switch f.Setup {
	case Kubernetes:
		m.Config.Name = fmt.Sprintf("shop-7d9c5b6f4d-%05d%s", m.Index, port)
		m.Config.Peers = []string{headlessService + port}
		m.Config.Zone = fmt.Sprint("node-", slot)
		m.Config.Platform = platform{f.pods, m.Config.Name, m.Config.Zone}
	case Database:
		m.Config.Name = fmt.Sprintf("ip-10-0-0-%d.ec2.internal%s", m.Index+1, port)
	case Machines:
		m.Config.Name = fmt.Sprint("shop-", slot+1, port)
		m.Config.Advertise = "10.0.0.0/8" + port
		for i := range Replicas {
			m.Config.Peers = append(m.Config.Peers, simhost.IP(i)+port)
		}
		world.OnDisk(m)
		world.Restarts(m)
	}
	if f.Setup.HasWitness() {
		m.Config.Witness = connection{f.store, m}
	}
	return m
}

// pods is what the API server knows of the Deployment. It is safe for concurrent use.
type pods struct {
	dns fixture.Resolver // the headless Service, which also lists the pods that aren't ready

	mu        sync.Mutex        // guards addresses
	addresses map[string]string // by name
}

func (p *pods) add(m *world.Member) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.addresses[m.Config.Name] = m.IP
	p.publishLocked()
}

func (p *pods) remove(m *world.Member) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.addresses, m.Config.Name)
	p.publishLocked()
}

func (p *pods) publishLocked() {
	p.dns.Set(headlessService, slices.Sorted(maps.Values(p.addresses))...)
}

// platform is a pod's distlock.Platform.
type platform struct {
	pods       *pods
	name, node string
}

func (p platform) Self(context.Context) (id, machine string, err error) { return p.name, p.node, nil }

func (p platform) Gone(_ context.Context, id string) (bool, error) {
	p.pods.mu.Lock()
	defer p.pods.mu.Unlock()
	_, exists := p.pods.addresses[id]
	return !exists, nil
}
