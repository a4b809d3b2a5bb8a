package memleader

import (
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/raftfsm"
)

// timer tracks the expiry of a detached grant or a cooldown.
type timer struct {
	raftfsm.Timer
	end time.Time
}

// run expires sessions and timers and checks for deadlocks, until Close.
func (l *Leader) run() {
	sleep := time.NewTimer(base.Idle)
	defer sleep.Stop()
	for {
		select {
		case <-l.stop:
			return
		case <-sleep.C:
		case <-l.wake:
		}
		l.Mu.Lock()
		if l.elected == nil { // otherwise Elect wakes the loop
			sleep.Reset(min(l.expireSessions(), l.expireTimers(), l.resolveContention()))
		}
		l.Mu.Unlock()
	}
}

// expireSessions expires overdue sessions, and returns the time until the next expiry.
func (l *Leader) expireSessions() time.Duration {
	next := base.Idle
	for id, s := range l.Sessions {
		if left := time.Until(s.Last.Add(s.TTL)); left > 0 {
			next = min(next, left)
			continue
		}
		s, _ := l.FSM.Session(id)
		l.Apply(raftfsm.Expire{Session: id, Term: l.Term, Seen: s.Renewed})
	}
	return next
}

// expireTimers fires overdue timers, and returns the time until the next one is due.
func (l *Leader) expireTimers() time.Duration {
	next := base.Idle
	for _, t := range l.timers {
		if left := time.Until(t.end); left > 0 {
			next = min(next, left)
			continue
		}
		t.Left = 0
		l.Apply(raftfsm.UpdateTimers{Term: l.Term, Timers: []raftfsm.Timer{t.Timer}})
	}
	return next
}

// syncTimers starts the state machine's new timers and leaves running timers unchanged.
func (l *Leader) syncTimers() {
	now := time.Now()
	old := l.timers
	l.timers = map[uint64]timer{}
	for _, t := range l.FSM.View().Timers() {
		running, ok := old[t.Fence]
		if !ok || running.Armed != t.Armed {
			running = timer{t, now.Add(time.Duration(t.Left) * time.Millisecond)}
		}
		l.timers[t.Fence] = running
	}
	base.Wake(l.wake)
}

// resolveContention runs the real leader's deadlock detection if it is due, and returns the time
// until the next run.
func (l *Leader) resolveContention() time.Duration {
	if !l.FSM.NeedsLeader() {
		l.contention = leader.Contention{}
		l.nextTick = time.Time{}
		return base.Idle
	}
	if now := time.Now(); !now.Before(l.nextTick) {
		l.nextTick = now.Add(leader.ContentionTick)
		l.contention.Tick(l.FSM.View(), func(c raftfsm.Command) { l.Apply(c) })
	}
	return time.Until(l.nextTick)
}
