package leader

import (
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/raftfsm"
)

// The leader resolves contention between waiters: it ends the privilege of due requests
// (raftfsm.Due), and it searches for deadlocks. Both jobs read a View and do not block the log.

// ContentionTick is the interval between two calls of Contention.Tick.
const ContentionTick = base.PollInterval

const (
	dueFor        = 2 * ContentionTick // length of the first privilege; then it doubles
	maxDoublings  = 10                 // how often dueFor is doubled
	deadlockSteps = 50_000             // steps of one search: a few milliseconds
	maxSteps      = 16 * deadlockSteps // the longest search: it delays Term.End by 0.5 s
	restFactor    = 20                 // searches use at most 1/20 of a core
)

// Contention is the state of both jobs. Reset it to zero while the state machine needs neither.
type Contention struct {
	due     map[raftfsm.Due]time.Time // when the leader first saw each due request
	tickets [2]uint64                 // the last ticket one tick ago and two ticks ago
	steps   int                       // step limit of the next search
	next    time.Time                 // earliest start of the next search
	calmAt  uint64                    // the last ticket when no nested request waited
}

// contentionLoop runs until the term ends. It has no timer while neither job is needed.
func (t *Term) contentionLoop() {
	for {
		select {
		case <-t.done:
			return
		case <-t.contended:
			t.resolveContention()
		}
	}
}

// resolveContention ticks until neither job is needed, or the term ends.
func (t *Term) resolveContention() {
	ticker := time.NewTicker(ContentionTick)
	defer ticker.Stop()
	var c Contention
	for {
		select {
		case <-t.done:
			return
		case <-ticker.C:
		}
		if !t.Replica.FSM.NeedsLeader() {
			return
		}
		if t.IsReady() {
			c.Tick(t.View(), t.proposeAsync)
		}
	}
}

// Tick passes the commands that are due in view to propose.
func (c *Contention) Tick(view *raftfsm.View, propose func(raftfsm.Command)) {
	c.endPrivileges(view.Due(), propose)
	c.rejectDeadlocks(view, propose)
}

// endPrivileges ends the privileges of requests that have been due for long enough.
func (c *Contention) endPrivileges(due []raftfsm.Due, propose func(raftfsm.Command)) {
	now := time.Now()
	known := c.due
	c.due = make(map[raftfsm.Due]time.Time, len(due))
	for _, d := range due {
		since, ok := known[d]
		if !ok {
			since = now
		}
		c.due[d] = since
		if now.Sub(since) >= dueFor<<min(d.Turn()-1, maxDoublings) {
			propose(raftfsm.EndDue(d))
		}
	}
}

// rejectDeadlocks searches for a deadlock cycle and proposes to reject one of its requests. The
// search starts from requests that have waited for two ticks, and restFactor limits its processor
// time. If a search runs out of steps, the next search gets twice as many.
func (c *Contention) rejectDeadlocks(view *raftfsm.View, propose func(raftfsm.Command)) {
	last := c.tickets[1]
	c.tickets[0], c.tickets[1] = view.LastTicket(), c.tickets[0]
	began := time.Now()
	if began.Before(c.next) || view.LastTicket() == c.calmAt {
		return
	}
	// Nested locks that are only held, like those of jobs, need no search until a request waits.
	if !view.HasNestedWaiter() {
		c.calmAt = view.LastTicket()
		c.next = began.Add(restFactor * time.Since(began))
		return
	}
	c.steps = max(c.steps, deadlockSteps)
	cycle, completed := view.Deadlock(last, c.steps)
	if !completed {
		c.steps = min(2*c.steps, maxSteps)
	}
	c.next = began.Add(restFactor * time.Since(began))
	if cycle != nil {
		propose(raftfsm.RejectDeadlock{Links: cycle})
	}
}

// proposeAsync proposes c without waiting. The state machine ignores c if it is outdated.
func (t *Term) proposeAsync(c raftfsm.Command) {
	t.batch.add(item{cmd: c, done: func(raftfsm.Reply, error) {}})
}

// serveBacklog requests another entry, so that the state machine continues with the keys that the
// last entry left unserved.
func (t *Term) serveBacklog() { t.batch.add(item{done: func(raftfsm.Reply, error) {}}) }
