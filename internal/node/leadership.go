package node

import (
	"context"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/jobs"
	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/membership/planner"
	"github.com/godistlock/distlock/internal/replica"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
	"github.com/hashicorp/raft"
)

// Raft does not report every change of its state, and a process can lose and regain the leadership
// between two reports. So one loop compares Raft's state with the running leader.Term.

// After a notification, leadershipLoop polls Raft soon, because the change may come later. The
// pause doubles up to idlePoll. Each pause divides idlePoll, so it shares that wake-up.
const (
	idlePoll  = base.RefreshInterval
	firstPoll = idlePoll / 64
)

// leadershipLoop keeps Term in step with Raft. It starts one leader.Term for each Raft term
// in which this process is the leader.
func (n *Node) leadershipLoop() {
	timer := time.NewTimer(0)
	defer timer.Stop()
	defer func() {
		if term := n.term.Load(); term != nil { // its entries may wait for voters that have stopped too
			term.Replica.Resign(term.Number)
		}
		n.endTerm()
	}()
	var lastLeader wire.UUID
	var lastRole planner.Suffrage
	diskHung := false
	pause := firstPoll
	changed := n.Changed()
	for {
		var news, ended <-chan struct{}
		if rep := n.LocalRaft.Replica(); rep != nil {
			news = rep.Changes
		}
		if term := n.term.Load(); term != nil {
			ended = term.Done()
		}
		timer.Reset(time.Until(base.NextTick(pause)))
		select {
		case <-n.ctx.Done():
			return
		case <-timer.C:
			pause = min(2*pause, idlePoll)
			n.fenceClock.Now() // notices a step of the wall clock
		case <-news:
			pause = firstPoll
		case <-ended:
		case <-changed:
			if n.LocalRaft.Replica() != nil { // a client has no Raft to poll
				pause = min(pause, idlePoll/8)
			}
		}
		changed = n.Changed()
		n.followRaft(n.LocalRaft.Replica())
		n.checkShortage()
		n.countLeaderChange()
		leader, _ := n.Peers.LeaderHint()
		if leader != lastLeader && n.Membership.Leaving() { // it has no session that would notice
			n.Contact.SetLeaderLost(time.Now())
		}
		n.Dashboard.LogLeader()
		roles, _ := n.LocalRaft.Roles() // Raft sends no notification of a promotion or demotion
		role := roles[n.Identity.ServerID()]
		diskHangs := n.LocalRaft.DiskHangs()
		if leader != lastLeader || role != lastRole || diskHangs != diskHung {
			lastLeader = leader
			lastRole = role
			diskHung = diskHangs
			n.Announce()
			n.Notify()
		}
	}
}

// countLeaderChange counts a leader that differs from the previous one. The first is no change.
func (n *Node) countLeaderChange() {
	current := n.Peers.ConnectedLeader()
	if current.IsZero() {
		return
	}
	if !n.lastLeader.IsZero() && current != n.lastLeader {
		n.leaderChanges.Add(1)
	}
	n.lastLeader = current
}

// followRaft begins or ends a leadership term to match Raft's current state.
func (n *Node) followRaft(rep *replica.Replica) {
	term := n.term.Load()
	leads := rep != nil && rep.Raft.State() == raft.Leader
	if term != nil {
		isCurrent := leads && term.Replica == rep && term.Number == rep.Raft.CurrentTerm()
		if isCurrent && !term.HasEnded() {
			return
		}
		n.endTerm()
	}
	if leads && n.mayLead() {
		n.beginTerm(rep)
	}
}

// mayLead reports whether a leadership term may begin in this process.
func (n *Node) mayLead() bool {
	return n.termPauses.Load() == 0 && !n.LocalRaft.DiskHangs() && n.Failure() == nil
}

func (n *Node) endTerm() {
	term := n.term.Load()
	if term == nil {
		return
	}
	select {
	case <-term.Ready():
		n.ledUntil = time.Now()
	default:
	}
	term.End()
	n.led.end()
	n.term.Store(nil)
	n.Announce()
	n.Notify()
}

func (n *Node) beginTerm(rep *replica.Replica) {
	term := leader.Start(rep, n.Config.Spawner, &n.commits, n.Config.Logger)
	term.Resumes = n.Config.Dir != "" && n.TTL.WasStalled()
	term.Predecessor = rep.LastFollowed()
	term.Clock = n.fenceClock.Now
	term.ServersRead = func(format uint64) bool { return n.Membership.ServersRead(term, format) }
	term.MemoryLimits = func() []leader.MemoryLimit { return n.Membership.MemoryLimits(term) }
	term.IsOfJob = jobs.IsOwnRequest
	if n.Config.Witness != nil {
		term.Lease = n.Witness.Lease
	}
	n.term.Store(term)
	term.Go(func() { n.Witness.Lead(term) }) // ends with the term
	lost := rep.Raft.LastContact()           // with the previous leader
	if n.ledUntil.After(lost) {              // this process was the previous leader, as before a pause
		lost = n.ledUntil
	}
	term.Go(func() { // ends with the term
		if err := term.Begin(); err != nil {
			return
		}
		n.led.begin(term)
		if lost.IsZero() {
			lost = term.Began
		}
		n.Config.Logger.Info("became leader", "member", n.Config.Name, "took", time.Since(lost).Round(time.Millisecond))
		n.Announce()
		n.Notify()
		connected := func() map[wire.UUID]bool { return n.connectedTo(term) }
		term.Go(func() { n.Grace.Lead(term, connected) }) // ends with the term
		n.Membership.Run(term)
	})
}

// Term returns this process's leadership term, or nil while it is not the leader.
func (n *Node) Term() *leader.Term { return n.term.Load() }

// PauseTerms keeps a new leadership term from beginning until resume is called.
func (n *Node) PauseTerms() (resume func()) {
	n.termPauses.Add(1)
	return func() {
		n.termPauses.Add(-1)
		n.Notify()
	}
}

// IsLeader reports whether this process leads and is ready to serve.
func (n *Node) IsLeader() bool {
	term := n.term.Load()
	return term != nil && term.IsReady()
}

// AwaitTerm waits until this process's leadership term is ready, and returns it. It returns nil if
// this process is not the leader, or if the term or ctx ends first.
func (n *Node) AwaitTerm(ctx context.Context) *leader.Term {
	term := n.term.Load()
	if term == nil {
		return nil
	}
	select {
	case <-term.Ready():
		return term
	case <-term.Done():
	case <-ctx.Done():
	case <-n.ctx.Done():
	}
	return nil
}

// RouteResult passes the result of an applied entry to the leadership term, if there is one.
func (n *Node) RouteResult(r *raftfsm.Result) {
	if term := n.term.Load(); term != nil {
		term.Deliver(r)
	}
	if r.Opened || len(r.Notices) > 0 {
		n.Dashboard.NoteResult(r)
	}
	if r.Opened {
		n.Notify() // wakes bootstrap.Driver
	}
}
