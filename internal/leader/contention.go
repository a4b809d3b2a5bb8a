package leader

import (
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/raftfsm"
)

// The leader has two tasks that resolve contention between waiters. First, a multi-key request that
// keeps being overtaken is starving, and gets priority over other requests (raftfsm.Due); the
// leader ends that priority after a timeout. Second, it detects deadlocks. Both tasks work on an
// immutable View, so they don't hold up the log.

// ContentionTick is the interval between calls to Contention.Tick.
const ContentionTick = base.PollInterval

const (
	// priorityFor is how long a starving request (one that keeps being overtaken) has priority over
	// other waiters the first time. The duration doubles whenever the request gets priority again, up
	// to maxDoublings times.
	priorityFor  = 2 * ContentionTick
	maxDoublings = 10
	// deadlockSteps is the initial step limit of a deadlock search. A search that reaches the limit
	// takes a few milliseconds.
	deadlockSteps = 50_000
	// maxSteps caps the step limit of a deadlock search. A search that reaches the cap can delay
	// Term.End by 0.5 s.
	maxSteps = 16 * deadlockSteps
	// restFactor limits deadlock searches to 1/20 of a core. If a search takes time d, the next one
	// starts no sooner than restFactor*d after the first one started.
	restFactor = 20
)

// Contention detects deadlocks, and limits how long a starving request has priority over other
// waiters. Reset it to the zero value whenever no request is starving or might be deadlocked.
type Contention struct {
	due map[raftfsm.Due]time.Time // when the leader first saw each starving request
	// tickets holds View.LastTicket as of one and two ticks ago. Tickets number the requests in the
	// order they start waiting, so this shows which ones have waited for two ticks.
	tickets [2]uint64
	steps   int       // step limit of the next deadlock search
	next    time.Time // earliest start of the next deadlock search
	// calmAt is the value of View.LastTicket when we last found that no waiting request was made while
	// holding another lock. Until LastTicket changes, no new request has started waiting, so there can
	// be no deadlock.
	calmAt uint64
}

// contentionLoop calls resolveContention whenever a request is starving or might be deadlocked, and
// otherwise sleeps without a timer. It returns when the term ends.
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

// resolveContention calls Contention.Tick periodically, until no request is starving or might be
// deadlocked, or the term ends.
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

// Tick ends the priority of starving requests that have had it for too long, and searches the view
// for deadlocks. It calls the propose function with each resulting command.
func (c *Contention) Tick(view *raftfsm.View, propose func(raftfsm.Command)) {
	c.expirePriorities(view.Due(), propose)
	c.rejectDeadlocks(view, propose)
}

// expirePriorities proposes ending the priority of each starving request that has had priority for
// too long (see priorityFor).
func (c *Contention) expirePriorities(due []raftfsm.Due, propose func(raftfsm.Command)) {
	now := time.Now()
	known := c.due
	c.due = make(map[raftfsm.Due]time.Time, len(due))
	for _, d := range due {
		since, ok := known[d]
		if !ok {
			since = now
		}
		c.due[d] = since
		if now.Sub(since) >= priorityFor<<min(d.Turn()-1, maxDoublings) {
			propose(raftfsm.EndDue(d))
		}
	}
}

// rejectDeadlocks searches for a deadlock cycle, and proposes rejecting one of the requests in it.
// The search starts from requests that have been waiting for two ticks.
//
// To limit CPU use, searches are spaced out (see restFactor) and have a step limit. If a search
// reaches the limit, the limit doubles, up to maxSteps.
func (c *Contention) rejectDeadlocks(view *raftfsm.View, propose func(raftfsm.Command)) {
	last := c.tickets[1]
	c.tickets[0], c.tickets[1] = view.LastTicket(), c.tickets[0]
	began := time.Now()
	if began.Before(c.next) || view.LastTicket() == c.calmAt {
		return
	}
	// There can't be a deadlock until a nested request (one made while holding another lock) is
	// waiting. Nested locks that are merely held, like those of jobs, don't need a search.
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

// serveBacklog proposes an empty entry. The state machine only serves a limited number of waiters
// per entry, and needs another one to continue with the rest.
func (t *Term) serveBacklog() { t.batch.add(item{done: func(raftfsm.Reply, error) {}}) }
