package node

import (
	"time"

	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/membership/planner"
	"github.com/godistlock/distlock/internal/replica"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/hashicorp/raft"
)

// leadershipPoll is how often leadershipLoop polls Raft. Raft's channels can merge or drop
// notifications.
const leadershipPoll = 100 * time.Millisecond

// leadershipLoop keeps Local.Term in step with Raft. It starts one leader.Term for each Raft term
// in which this process is the leader.
func (n *Node) leadershipLoop() {
	tick := time.NewTicker(leadershipPoll)
	defer tick.Stop()
	defer n.endTerm()
	var known wire.UUID
	role, hangs := planner.Suffrage(0), false
	for {
		var hint <-chan bool
		var news <-chan raft.Observation
		rep := n.local.Replica.Load()
		if rep != nil {
			hint, news = rep.Raft.LeaderCh(), rep.LeaderChanges
		}
		changed := n.local.Changed()
		select {
		case <-n.local.Ctx.Done():
			return
		case <-hint:
		case <-news:
		case due := <-tick.C:
			n.peers.Lag.Measure(due)
		case <-changed:
		}
		if rep != nil {
			if err := rep.AdaptTimeouts(); err != nil {
				n.local.Logger.Debug("Raft's timeouts stay as they are", "error", err)
			}
		}
		n.followRaft(n.local.Replica.Load())
		n.checkShortage()
		n.countLeaderChange()
		leader, _ := n.peers.LeaderHint()
		n.prober.LogLeader()
		roles, _ := n.local.Roles() // Raft sends no notification of a promotion or demotion
		if now, muted := roles[n.local.ServerID()], n.local.DiskHangs.Load(); leader != known || now != role || muted != hangs {
			known, role, hangs = leader, now, muted
			n.local.Announce()
			n.local.Notify()
		}
	}
}

// countLeaderChange counts a leader that differs from the previous one. The first is no change.
func (n *Node) countLeaderChange() {
	current := n.peers.ConnectedLeader()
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
	term := n.local.Term.Load()
	leads := rep != nil && rep.Raft.State() == raft.Leader
	if term != nil && (term.HasEnded() || !leads || term.Replica != rep || term.Number != rep.Raft.CurrentTerm()) {
		n.endTerm()
		term = nil
	}
	if term == nil && leads && !n.local.Transferring.Load() && !n.local.DiskHangs.Load() && !n.local.Failed.Load() {
		n.beginTerm(rep)
	}
}

func (n *Node) endTerm() {
	term := n.local.Term.Load()
	if term == nil {
		return
	}
	term.End()
	n.local.Term.Store(nil)
	n.local.Announce()
	n.local.Notify()
}

func (n *Node) beginTerm(rep *replica.Replica) {
	term := leader.Start(rep, &n.commits, n.local.Logger)
	term.Resumes = n.local.Config.Dir != "" && n.local.WasStalled()
	n.local.Term.Store(term)
	lost := rep.Raft.LastContact() // with the previous leader
	term.Go(func() {               // ends with the term
		if err := term.Begin(term.Resumes || lost.IsZero() || term.Began.Sub(lost) >= n.local.LongestTTL()); err != nil {
			return
		}
		if lost.IsZero() {
			lost = term.Began
		}
		n.local.Logger.Info("became leader", "member", n.local.Config.Name, "took", time.Since(lost).Round(time.Millisecond))
		n.local.Announce()
		n.local.Notify()
		term.Go(func() { n.grace.EndGracePeriod(term) }) // ends with the term
		term.Go(func() { n.grace.WatchSeeds(term) })     // likewise
		n.membership.Run(term)
	})
}
