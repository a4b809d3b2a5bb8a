package node

import (
	"sync"

	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/metrics"
	"github.com/godistlock/distlock/raftfsm"
)

// leaderCounters accumulates how much the cluster's counters increased while this process was the
// leader. It is safe for concurrent use.
type leaderCounters struct {
	mu     sync.Mutex // guards the fields below
	hasLed bool
	totals metrics.LeaderCounters
	term   *leader.Term     // nil while this process isn't the leader
	seen   raftfsm.Counters // the cluster's counters when totals was last updated
}

// begin starts counting for a new leadership term. All entries from earlier terms must already have
// been applied.
func (l *leaderCounters) begin(term *leader.Term) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.hasLed = true
	l.term = term
	l.seen = term.View().Counters()
}

// end adds the increase since the last update to the totals, and stops counting for the current
// term.
func (l *leaderCounters) end() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.catchUpLocked()
	l.term = nil
}

// read returns the totals, or nil if this process has never led.
func (l *leaderCounters) read() *metrics.LeaderCounters {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.hasLed {
		return nil
	}
	l.catchUpLocked()
	totals := l.totals
	return &totals
}

func (l *leaderCounters) catchUpLocked() {
	if l.term == nil {
		return
	}
	view := l.term.View()
	// Once the state includes a later term's entries, any further increase of the counters belongs to
	// that term's leader.
	if view.Term() != l.term.Number {
		return
	}
	now := view.Counters()
	l.totals.Grants += now.Grants - l.seen.Grants
	l.totals.Releases += now.Releases - l.seen.Releases
	l.totals.Expirations += now.Expirations - l.seen.Expirations
	l.seen = now
}
