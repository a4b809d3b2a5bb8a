package node

import (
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

// Raft doesn't report every state change, and a process can lose and regain leadership between two
// notifications. A single loop therefore compares Raft's state with the running leader.Term.

// Raft may send a notification before its state actually changes. leadershipLoop therefore polls
// the state again after firstPoll, and then doubles the interval up to idlePoll. Each interval
// divides idlePoll evenly, so that these polls coincide with other periodic work and an idle
// process wakes up less often.
const (
	idlePoll  = base.RefreshInterval
	firstPoll = idlePoll / 64
)

// leadershipLoop keeps Term in sync with Raft. It starts one leader.Term for each Raft term in
// which this process is the leader.
func (n *Node) leadershipLoop() {
	timer := time.NewTimer(0)
	defer timer.Stop()
	defer func() {
		// Make Raft step down. Otherwise pending entries could keep waiting for voters that have also
		// stopped.
		if term := n.Term(); term != nil {
			term.Replica.Resign(term.Number)
		}
		n.endTerm()
	}()
	var lastLeader wire.UUID
	var lastRole planner.Suffrage
	diskHung := false
	pause := firstPoll
	changed := n.Life.Changed()
	for {
		var news, ended <-chan struct{}
		if rep := n.LocalRaft.Replica(); rep != nil {
			news = rep.Changes
		}
		if term := n.Term(); term != nil {
			ended = term.Done()
		}
		timer.Reset(time.Until(base.NextTick(pause)))
		select {
		case <-n.Life.Done():
			return
		case <-timer.C:
			pause = min(2*pause, idlePoll)
			n.fenceClock.Now() // lets the clock detect wall-clock jumps
		case <-news:
			pause = firstPoll
		case <-ended:
			pause = firstPoll
		case <-changed:
			if n.LocalRaft.Replica() != nil { // a client has no Raft to poll
				pause = min(pause, idlePoll/8)
			}
		}
		changed = n.Life.Changed()
		n.followRaft(n.LocalRaft.Replica())
		if n.shortage.Check(n.mux) {
			n.Announce()
		}
		n.Leadership.countLeaderChange(n.Peers.ConnectedLeader())
		leader, _ := n.Peers.LeaderHint()
		// Normally the session notices that the leader was lost. A process that is leaving has no
		// session, so record the loss here.
		if leader != lastLeader && n.Membership.Leaving() {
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
			n.Life.Notify()
		}
	}
}

// followRaft starts or stops a leadership term to match Raft's current state.
func (n *Node) followRaft(rep *replica.Replica) {
	term := n.Term()
	leads := rep != nil && rep.Raft.State() == raft.Leader
	if term != nil {
		isCurrent := leads && term.Replica == rep && term.Number == rep.Raft.CurrentTerm()
		if isCurrent && !term.HasEnded() {
			return
		}
		n.endTerm()
	}
	// While Raft rejects proposals, as in a leadership transfer, each term ends as soon as it begins.
	if leads && n.mayLead() && time.Since(n.Leadership.termBegan) >= firstPoll {
		n.Leadership.termBegan = time.Now()
		n.beginTerm(rep)
	}
}

// mayLead reports whether this process may start a leadership term.
func (n *Node) mayLead() bool {
	return n.Leadership.pauses.Load() == 0 && !n.LocalRaft.DiskHangs() && n.Failure() == nil
}

func (n *Node) endTerm() {
	if n.Leadership.end() {
		n.Announce()
		n.Life.Notify()
	}
}

func (n *Node) beginTerm(rep *replica.Replica) {
	cfg := leader.Config{
		Spawner: n.Config.Spawner, Logger: n.Config.Logger, Commits: &n.Leadership.commits,
		Clock: n.fenceClock.Now, Predecessor: rep.LastFollowed(),
		ServersRead:   n.serversRead,
		MemoryLimits:  func() []leader.MemoryLimit { return n.Membership.MemoryLimits(rep) },
		IsJobRequest:  jobs.IsOwnRequest,
		FinishRestore: func(v *raftfsm.View) []raftfsm.Ops { return jobs.FinishRestore(v, n.Config.Hooks.WallClock()) },
	}
	if n.Config.Witness != nil {
		cfg.Lease = n.Witness.Lease
	}
	term := leader.Start(rep, cfg)
	term.Resumes = n.Config.Dir != "" && n.Formation.TTL.WasStalled()
	n.Leadership.term.Store(term)
	term.Go(func() { n.Witness.Lead(term) }) // exits with the term
	lost := rep.Raft.LastContact()           // last contact with the previous leader
	if n.Leadership.ledUntil.After(lost) {   // we were the previous leader, e.g. before a pause
		lost = n.Leadership.ledUntil
	}
	term.Go(func() { // exits with the term
		if err := term.Begin(); err != nil {
			return
		}
		n.Leadership.led.begin(term)
		if lost.IsZero() {
			lost = term.Began
		}
		n.Config.Logger.Info("became leader", "member", n.Config.Name, "took", time.Since(lost).Round(time.Millisecond))
		n.Announce()
		n.Life.Notify()
		connected := func() map[wire.UUID]bool { return n.inbound.connectedTo(term) }
		term.Go(func() { n.Grace.Lead(term, connected) }) // exits with the term
		n.Membership.Run(term)
	})
}

// Term returns this process's leadership term, or nil while it is not the leader.
func (n *Node) Term() *leader.Term { return n.Leadership.term.Load() }

// IsLeader reports whether this process is the leader and is ready to serve.
func (n *Node) IsLeader() bool {
	term := n.Term()
	return term != nil && term.IsReady()
}

// RouteResult passes the result of an applied entry to the leadership term, if there is one.
func (n *Node) RouteResult(r *raftfsm.Result) {
	if term := n.Term(); term != nil {
		if len(r.Persistent) > 0 {
			n.Witness.NoteChanged(r.Persistent)
		}
		term.Deliver(r)
	}
	if r.Opened || len(r.Notices) > 0 {
		n.Dashboard.RecordResult(r)
	}
	if r.Opened {
		n.Life.Notify() // wakes formation.Driver
	}
}

// serversRead implements leader.Config.ServersRead.
func (n *Node) serversRead(term *leader.Term, format uint64) bool {
	return n.Witness.MembersRead(term, format) && n.Membership.ServersCanRead(term, format)
}
