package leader

import (
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/raftfsm"
)

// The leader has two tasks that resolve contention between waiters: timing out the priority of
// starving requests (raftfsm.Due), and detecting deadlocks. Both work on a View, so they don't hold
// up the log.

// ContentionTick is the interval between calls to Contention.Tick.
const ContentionTick = base.PollInterval

const (
	priorityFor   = 2 * ContentionTick // length of a request's first period of priority
	maxDoublings  = 10                 // how often that period may double on later turns
	deadlockSteps = 50_000             // initial budget of a search: a few milliseconds
	maxSteps      = 16 * deadlockSteps // largest budget, which can delay Term.End by 0.5 s
	restFactor    = 20                 // searches use at most 1/20 of a core
)

// Contention holds the state of both tasks. Reset it to the zero value whenever neither is needed.
type Contention struct {
	due     map[raftfsm.Due]time.Time // when the leader first saw each starving request
	tickets [2]uint64                 // View.LastTicket as of one and two ticks ago
	steps   int                       // step limit of the next search
	next    time.Time                 // earliest start of the next search
	calmAt  uint64                    // the latest ticket at which no nested request was waiting
}

// contentionLoop runs until the term ends. While neither task is needed, it sleeps without a timer.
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

// resolveContention ticks until neither task is needed, or the term ends.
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

// Tick runs both tasks against view, and passes any resulting commands to propose.
func (c *Contention) Tick(view *raftfsm.View, propose func(raftfsm.Command)) {
	c.expirePriorities(view.Due(), propose)
	c.rejectDeadlocks(view, propose)
}

// expirePriorities proposes taking priority away from the starving requests that have had it long
// enough.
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

// rejectDeadlocks searches for a deadlock cycle, and proposes rejecting one of its requests. The
// search starts from requests that have been waiting for two ticks, and restFactor limits its CPU
// use. If a search runs out of steps, the next one gets twice as many.
func (c *Contention) rejectDeadlocks(view *raftfsm.View, propose func(raftfsm.Command)) {
	last := c.tickets[1]
	c.tickets[0], c.tickets[1] = view.LastTicket(), c.tickets[0]
	began := time.Now()
	if began.Before(c.next) || view.LastTicket() == c.calmAt {
		return
	}
	// There can't be a deadlock until a nested request is waiting. Nested locks that are merely held,
	// like those of jobs, don't need a search.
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

// serveBacklog proposes an empty entry, so that the state machine can continue with the keys that
// the last entry didn't get to.
func (t *Term) serveBacklog() { t.batch.add(item{done: func(raftfsm.Reply, error) {}}) }
