package peers

import (
	"errors"
	"sync"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/transport/mux"
)

// A probe waits only briefly, so that a dead address costs little. But behind a proxy, or on
// starved processors, each new connection can take longer than that, and a living process would
// never be heard. So a probe also waits as long as the other dials have lately needed. The search
// for the leader provides such dials, because it has more patience.

// slowDialCounts is how long a slow dial extends the probes. It outlasts the pause between two
// searches for the leader.
const slowDialCounts = 10 * time.Second

// slowestDial is the slowest recent dial that got an answer. It is safe for concurrent use.
type slowestDial struct {
	mu    sync.Mutex // guards the fields below
	took  time.Duration
	ended time.Time
}

// note records a dial that has just returned err. A refusal by a process is an answer too.
func (s *slowestDial) note(began time.Time, err error) {
	var refused *mux.RefusedError
	if err != nil && !errors.As(err, &refused) {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if took := time.Since(began); took >= s.recentLocked() {
		s.took, s.ended = took, time.Now()
	}
}

func (s *slowestDial) recent() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.recentLocked()
}

func (s *slowestDial) recentLocked() time.Duration {
	if time.Since(s.ended) > slowDialCounts {
		return 0
	}
	return s.took
}

// DialDelay returns how much longer than in a healthy network a new connection may take now. It is
// nearly zero while processors are free and dials are fast.
func (ps *Peers) DialDelay() time.Duration {
	return max(ps.Backoff(), min(ps.slowestDial.recent(), base.CallTimeout))
}
