package world

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/node"
	"github.com/godistlock/distlock/internal/sim/simhost"
	"github.com/godistlock/distlock/internal/testkit/fixture"
	"github.com/godistlock/distlock/internal/testkit/testhook"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
)

// Member is a simulated host, and the process running on it, if any.
type Member struct {
	World    *World
	Index    int
	IP       string
	Config   distlock.Config
	Proof    wire.Proof     // if zero, a restart provides no proof of death
	Clock    *simhost.Clock // the host's clock, which survives restarts
	Hooks    node.Hooks
	Lag      atomic.Int64 // scheduling lag, as a time.Duration; see Overload
	Instance *Instance    // the current or last run of the process

	latestNode atomic.Pointer[node.Node]

	mu      sync.Mutex        // guards c
	c       *distlock.Cluster // nil while no process has joined
	Joining *Joining          // set by Begin, cleared by Crash; test goroutine only
}

// Joining is a Join that runs in the background.
type Joining struct {
	Cancel context.CancelFunc
	Done   chan struct{} // closed when Join has returned
	Err    error         // the result of Join; valid after Done is closed
}

// Instance is one run of a member's process, from start to exit.
type Instance = simhost.Instance

// Restarts is an option for [World.Add] that lets a restarted m prove that its previous instance is
// dead, as it can on a machine that hasn't rebooted.
func Restarts(m *Member) { m.Proof = m.host().Proof() }

// OnDisk is an option for [World.Add] that gives m a fresh DataDir.
func OnDisk(m *Member) { m.Config.DataDir = m.World.T.TempDir() }

// AcceptsLongLocks is an option for [World.Add] that makes a cluster without a witness or a DataDir
// accept long detached locks and cooldowns, as it does in distlocktest and for gocronlock. Don't
// give it to a member with storage, where it would hide a wrong refusal.
func AcceptsLongLocks(m *Member) { m.Hooks.AcceptsLongLocks = true }

// DefaultSessionTTL is an option for [World.Add] that restores the library's default SessionTTL.
// Members otherwise use 2 s, to keep runs short.
func DefaultSessionTTL(m *Member) { m.Config.SessionTTL = fixture.DefaultSessionTTL }

// WhenApplied returns an option for [World.Add] that calls f for each log entry that a member
// applies.
func WhenApplied(f func(m *Member, r *raftfsm.Result)) func(*Member) {
	return func(m *Member) { m.Hooks.Applied = func(r *raftfsm.Result) { f(m, r) } }
}

func (m *Member) host() simhost.Host {
	return simhost.Host{Net: m.World.Net, IP: m.IP, Clock: m.Clock, Names: m.World.Names}
}

// Cluster returns the member's Cluster, or nil if it isn't running or is still in Join.
func (m *Member) Cluster() *distlock.Cluster {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.c
}

// RunningNode returns the node of the member's process, even during Join. It returns nil if no
// process is running.
func (m *Member) RunningNode() *node.Node {
	n := m.latestNode.Load()
	if n == nil {
		return nil
	}
	select {
	case <-n.Life.Done():
		return nil
	default:
		return n
	}
}

// SetCluster records that c is the member's running process, or that none is running if c is nil.
func (m *Member) SetCluster(c *distlock.Cluster) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.c = c
}

// Begin starts the member's process without waiting for it to join.
func (m *Member) Begin() *Joining {
	ctx, cancel := context.WithCancel(context.Background())
	j := &Joining{Cancel: cancel, Done: make(chan struct{})}
	m.Joining = j
	process := m.NewInstance()
	go func() { // exits when Join returns
		defer close(j.Done)
		j.Err = m.JoinAs(ctx, process)
	}()
	return j
}

// Join starts a new instance of the member and waits for it to join.
func (m *Member) Join(ctx context.Context) error { return m.JoinAs(ctx, m.NewInstance()) }

// Start starts the member's process with distlock.Start, and checks that the call takes no virtual
// time.
func (m *Member) Start() *distlock.Cluster {
	m.World.T.Helper()
	cfg, l, began := m.Config, m.NewInstance(), time.Now()
	cfg.Logger = l.Logger(cfg.Logger)
	c, err := testhook.Start(cfg, m.environment(l, cfg.DataDir))
	if err != nil {
		m.World.Fatalf("%s: start: %v", m.Config.Name, err)
	}
	if took := time.Since(began); took > 0 {
		m.World.Errorf("%s: Start took %s", m.Config.Name, took)
	}
	m.SetCluster(c)
	return c
}

// NewInstance creates the member's next instance without starting it.
func (m *Member) NewInstance() *Instance {
	m.Instance = m.host().NewInstance()
	return m.Instance
}

// JoinAs is like [Member.Join], for an instance that the caller has created.
func (m *Member) JoinAs(ctx context.Context, process *Instance) error {
	cfg := m.Config
	cfg.Logger = process.Logger(cfg.Logger)
	env := m.environment(process, cfg.DataDir)
	if cfg.DataDir != "" {
		env.Hooks.Store = mortalIn(process, env.Hooks.Store)
	}
	c, err := testhook.Join(ctx, cfg, env)
	if err != nil {
		return err
	}
	m.SetCluster(c)
	return nil
}

// environment returns the simulated machine for a process whose DataDir is dir.
func (m *Member) environment(process *Instance, dir string) testhook.Environment {
	return testhook.Environment{
		Network: process, Clock: m.Clock, Proof: m.proofAt(dir), Machine: m.host().Machine(), Names: m.World.Names,
		Hooks: m.Hooks, Started: m.latestNode.Store,
	}
}

// proofAt returns the process identity of an instance whose DataDir is dir. It identifies the
// directory by a sequence number, because the lock file's inode differs from run to run.
func (m *Member) proofAt(dir string) wire.Proof {
	w, proof := m.World, m.Proof
	if dir == "" {
		return proof
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if !slices.Contains(w.directories, dir) {
		w.directories = append(w.directories, dir)
	}
	proof.Dir = fmt.Sprint("directory ", slices.Index(w.directories, dir))
	return proof
}

// Leave calls Leave and marks the member as not running.
func (m *Member) Leave(ctx context.Context) error {
	err := m.Cluster().Leave(ctx)
	m.SetCluster(nil)
	return err
}

// Lock acquires a lock, and fails the test on an error.
func (m *Member) Lock(key string) *distlock.Lock {
	m.World.T.Helper()
	l, err := m.Cluster().Lock(m.World.Until(20*time.Second), key)
	if err != nil {
		m.World.Fatalf("%s: lock %q: %v", m.Config.Name, key, err)
	}
	return l
}
