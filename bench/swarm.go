package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
	"slices"
	"sync"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/bootstrap"
	"github.com/godistlock/distlock/internal/node"
	"github.com/godistlock/distlock/internal/session"
	"github.com/godistlock/distlock/internal/transport/discovery"
	"github.com/godistlock/distlock/internal/transport/mux"
	"github.com/godistlock/distlock/internal/wire"
)

// simulated is one of many members in a single process. It uses the library's real code for its
// port, gossip, leader discovery, connection to the leader and session.
type simulated struct {
	node     *node.Node
	sessions *session.Manager
}

const (
	simulatedTTL = 10 * time.Second // the default
	// swarmGarbage is the GC percentage of the swarm process. It is high because collecting the
	// garbage of a whole swarm is not work that a real member does.
	swarmGarbage = 400
)

func simulate(ctx context.Context, j *join) (*simulated, error) {
	listener, packets, err := mux.System().Listen(j.Bind)
	if err != nil {
		return nil, err
	}
	proof := node.MachineProof()
	proof.Bound = j.Bind
	proof.Started = base.BootClock().Now().Microseconds()
	instance := wire.NewUUID()
	logger := slog.New(slog.DiscardHandler)
	n, err := node.Start(node.Config{
		Config: bootstrap.Config{
			Name: j.Name, Group: "distlock", Instance: instance, Addr: j.Bind, SelfAddr: j.Bind, Loopback: true,
			Expect: members, Voters: members, Proof: proof, Logger: logger,
		},
		Listener: listener, Packets: packets, Dial: mux.System().Dial,
		Seeds:  func(context.Context) (discovery.Listing, error) { return discovery.Listing{Addrs: j.Peers}, nil },
		Failed: func(error) {}, // the session reports the failure
	})
	if err != nil {
		return nil, err
	}
	sessions, err := session.Open(ctx, session.Config{
		Connect: n.ConnectLeader, Clock: base.BootClock(), TTL: simulatedTTL, Name: j.Name, Logger: logger,
		Create: func(nonce wire.UUID, previous uint64) wire.CreateSession {
			return wire.CreateSession{
				Nonce: nonce, Name: j.Name, Server: n.Identity.ServerID(), Instance: instance, Proof: proof, Previous: previous,
			}
		},
	})
	return &simulated{n, sessions}, err
}

// joinSwarm starts the simulated members of s in this process.
func (m *member) joinSwarm(ctx context.Context, s *swarm) error {
	debug.SetGCPercent(swarmGarbage)
	m.swarm = make([]*simulated, len(s.Joins))
	return share(&load{Callers: s.AtOnce, Pairs: len(s.Joins)}, func(i int) (err error) {
		m.swarm[i], err = simulate(ctx, &s.Joins[i])
		return err
	})
}

// participant is a real or simulated member.
type participant interface {
	lock(ctx context.Context, key string) (held, error)
	meets(a *await) bool
}

type held interface {
	Done() <-chan struct{}
	Unlock(ctx context.Context) error
}

// participants returns all members that this process runs.
func (m *member) participants() []participant {
	if m.cluster != nil {
		return []participant{realMember{m.cluster}}
	}
	all := make([]participant, len(m.swarm))
	for i, s := range m.swarm {
		all[i] = s
	}
	return all
}

type realMember struct{ *distlock.Cluster }

func (g realMember) lock(ctx context.Context, key string) (held, error) { return g.Lock(ctx, key) }

func (g realMember) meets(a *await) bool {
	s := stateOf(g.Cluster)
	return s.Ready && s.Leader != "" && s.Leader != a.Not && (a.Alive == 0 || s.Alive == a.Alive) && s.Alive >= a.Least
}

func (s *simulated) lock(ctx context.Context, key string) (held, error) {
	g, err := s.sessions.Acquire(ctx, key, false)
	return simulatedLock{g}, err
}

func (g realMember) String() string { return fmt.Sprintf("%+v", *stateOf(g.Cluster)) }

func (s *simulated) meets(*await) bool { return s.sessions.Ready() }

type simulatedLock struct{ *session.Grant }

func (l simulatedLock) Unlock(ctx context.Context) error { return l.Release(ctx) }

// await waits until each member has met condition a once. It checks the members in order and does
// not recheck a member.
func (m *member) await(ctx context.Context, a *await) (time.Duration, error) {
	began := time.Now()
	tick := time.NewTicker(a.Pause)
	defer tick.Stop()
	all := m.participants()
	for i := 0; i < len(all); {
		if all[i].meets(a) {
			i++
			continue
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return 0, fmt.Errorf("%w while member %d of %d waited for %+v; its state is %v", ctx.Err(), i+1, len(all), *a, all[i])
		}
	}
	return time.Since(began), nil
}

// pairs lets all members lock and unlock their own key concurrently. It returns the duration of the
// slowest Lock.
func (m *member) pairs(ctx context.Context, key string) (time.Duration, error) {
	all := m.participants()
	took, errs := make([]time.Duration, len(all)), make([]error, len(all))
	var wg sync.WaitGroup
	for i, s := range all {
		wg.Go(func() { took[i], errs[i] = pair(ctx, s, fmt.Sprintf("%s-%d", key, i)) })
	}
	wg.Wait()
	return slices.Max(took), errors.Join(errs...)
}

func pair(ctx context.Context, s participant, key string) (time.Duration, error) {
	began := time.Now()
	lock, err := s.lock(ctx, key)
	if err != nil {
		return 0, err
	}
	took := time.Since(began)
	return took, lock.Unlock(ctx)
}

// lost counts the locks of hold that have ended.
func (m *member) lost() (n int) {
	for _, l := range m.held {
		select {
		case <-l.Done():
			n++
		default:
		}
	}
	return n
}

// index takes a lock only to learn its log index.
func (m *member) index(ctx context.Context) (uint64, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	const key = "index"
	events, err := m.cluster.Watch(ctx, key)
	if err != nil {
		return 0, err
	}
	if _, err := pair(ctx, realMember{m.cluster}, key); err != nil {
		return 0, err
	}
	for e := range events {
		if e.Index > 0 {
			return e.Index, nil
		}
	}
	return 0, errors.New("the watch has ended")
}
