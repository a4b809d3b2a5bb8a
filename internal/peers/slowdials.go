package peers

import (
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/transport/mux"
)

// A probe waits only briefly, so that a dead address costs little. But behind a proxy, or on
// starved processors, each new connection can take longer than that, and a living process would
// never be heard. So a probe also waits as long as a dial usually takes. The search for the leader
// shows that time, because it has more patience.
//
// The usual time is the median, because one slow member must not make each dead address expensive.

// dialTimes has the durations of the latest dials that got an answer. It is safe for concurrent
// use, and its zero value stands for fast dials.
type dialTimes struct {
	mu     sync.Mutex // guards the fields below
	latest [5]time.Duration
	next   int // the index of the oldest one
}

// note records a dial that has just returned err. A refusal by a process is an answer too.
func (d *dialTimes) note(began time.Time, err error) {
	var refused *mux.RefusedError
	if err != nil && !errors.As(err, &refused) {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.latest[d.next] = time.Since(began)
	d.next = (d.next + 1) % len(d.latest)
}

func (d *dialTimes) median() time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	sorted := d.latest
	slices.Sort(sorted[:])
	return sorted[len(sorted)/2]
}

// DialDelay returns how much longer than in a healthy network a new connection may take now. It is
// nearly zero while processors are free and dials are fast.
func (ps *Peers) DialDelay() time.Duration {
	return max(ps.Backoff(), min(ps.dialTimes.median(), base.CallTimeout))
}
