package raftfsm

import (
	"fmt"

	"github.com/godistlock/distlock/internal/wire"
)

// apply applies a decoded log entry. It first resumes any cleanup left over from earlier entries,
// then runs the commands in order, and finally grants freed keys to their waiters.
func (m *machine) apply(index, term uint64, e Entry) *Result {
	m.index = index
	m.term = term
	m.wall = e.Wall
	m.format = max(m.format, e.Version)
	ops := 0
	for _, c := range e.Commands {
		if c, ok := c.(Ops); ok {
			ops += len(c.Ops)
		}
	}
	res := &Result{Index: index, Term: term, Wall: e.Wall, Replies: make([]Reply, len(e.Commands))}
	if ops > 0 {
		// Reserve space for one outcome per operation, plus one per waiter that a release may unblock.
		res.Outcomes = make([]Routed, 0, ops+min(ops, m.waiting))
	}
	m.res = res
	m.served = 0
	m.cleaned = 0
	m.cleanUpEnded()
	m.revokeForced()
	for i, c := range e.Commands {
		res.Replies[i] = m.command(c)
	}
	m.serveAll()
	hasKeysToServe := m.granting() && m.backlog.Len() > 0
	res.HasBacklog = hasKeysToServe || m.ended.Len() > 0 || m.revoking.Len() > 0
	m.res = nil
	return res
}

func (m *machine) command(c Command) Reply {
	switch c := c.(type) {
	case Ops:
		return m.ops(c)
	case Create:
		return m.create(&c.CreateSession)
	case Close:
		return m.close(c)
	case Expire:
		return m.expire(c)
	case InitCluster:
		return m.initCluster(c)
	case ConfirmFounder:
		return m.confirmFounder(c)
	case EndGracePeriod:
		return m.endGracePeriod(c)
	case Noop:
		return Reply{}
	case Dissolve:
		return m.dissolve(c)
	case UpdateTimers:
		return m.updateTimers(c)
	case PassTime:
		return m.passTime(c)
	case Extend:
		return m.extend(c)
	case Restore:
		return m.restore(c)
	case Merge:
		return m.merge(c)
	case Bind:
		return m.bind(c)
	case Unbind:
		return m.unbind(c)
	case EndDue:
		return m.endDue(c)
	case RejectDeadlock:
		return m.rejectDeadlock(c)
	case SetTTL:
		return m.setTTL(c)
	case Retire:
		return m.retire(c)
	case RaiseFences:
		return m.raiseFences(c)
	case SetWitness:
		return m.setWitness(c)
	}
	// Not reached: the decoder rejects unknown commands.
	return Reply{Code: wire.CodeInvalid, Text: fmt.Sprintf("unknown command %T", c)}
}
