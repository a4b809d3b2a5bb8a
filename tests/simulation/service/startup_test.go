//go:build long || slowbuild

package service_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/tests/simulation/service"
)

// startupExpiry outlasts the test.
const startupExpiry = 24 * time.Hour

// startupLocks are the long locks that the processes acquire as they start, and never unlock. With
// a secret, every setup keeps them and their values through any event.
type startupLocks struct {
	*service.Fleet
	ledger *ledger

	mu   sync.Mutex // guards held
	held []startupLock
}

type startupLock struct {
	key, value string
	handle     distlock.Handle
}

// acquire makes p's call. It doesn't retry, because such a program exits on an error.
func (s *startupLocks) acquire(ctx context.Context, p *service.Process) {
	key, value := fmt.Sprint("release/", p.Run), "deployed by "+p.Name()
	l, err := p.Cluster.Lock(ctx, key, distlock.Detached(startupExpiry), distlock.Value([]byte(value)), distlock.Wait(time.Minute))
	if err != nil {
		s.Errorf("%s: at startup, Lock() = %v, want nil", p.Name(), err)
		return
	}
	s.ledger.countLongLock()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.held = append(s.held, startupLock{key, value, l.Handle()})
}

// check verifies that each lock is still held with its value, and that another process can renew
// the oldest one.
func (s *startupLocks) check(r service.Round) {
	s.mu.Lock()
	held := slices.Clone(s.held)
	s.mu.Unlock()
	if len(held) < service.Replicas {
		s.Fatalf("after %s, %d processes have their startup lock, want all", r.Name, len(held))
	}
	cluster, ctx := s.Processes[0].Cluster, s.Until(5*time.Second)
	for _, l := range held {
		holders, err := cluster.Holders(ctx, l.key)
		if len(holders) != 1 || string(holders[0].Value) != l.value {
			s.Errorf("after %s, Holders(%q) = %+v, %v, want one with the value %q", r.Name, l.key, holders, err, l.value)
		}
	}
	if err := cluster.Extend(ctx, held[0].handle, startupExpiry); err != nil {
		s.Errorf("after %s, Extend() of %q = %v, want nil", r.Name, held[0].key, err)
	}
}
