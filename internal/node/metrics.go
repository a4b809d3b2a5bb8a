package node

import (
	"github.com/godistlock/distlock/internal/jobs"
	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/metrics"
)

// Metrics returns the node's current metrics. It makes no RPCs.
func (n *Node) Metrics() metrics.Process {
	p := metrics.Process{
		Group: n.Config.Group, Member: n.Config.Name, Role: "client", NeedsRestart: n.Restart.IsNeeded(),
		LeaderChanges: n.Leadership.leaderChanges.Load(), RejectedPeers: len(n.mux.RejectedPeers()), AsLeader: n.Leadership.led.read(),
	}
	rep := n.LocalRaft.Replica()
	self := n.Meta()
	if rep != nil && (self.Voter || self.Standby) {
		p.Role = "standby"
		if self.Voter {
			p.Role = "voter"
		}
		p.Raft = &metrics.Raft{LogWrites: n.LocalRaft.LogWrites.Histogram(), AppliedIndex: rep.Raft.AppliedIndex(), Term: self.Term}
	}
	if w := n.Witness.Status(); w.Watching {
		p.Witness = &metrics.Witness{
			InUse: w.InUse, Failing: w.Failing, LastSuccess: w.LastSuccess, Timeout: w.Timeout, LeaseLeft: w.LeaseLeft, Takeovers: w.Takeovers,
			Paced: n.Witness.PacedFor(),
		}
	}
	if e := n.certificates.Expiry(); e != nil {
		p.Certificate = &metrics.Certificate{Expiry: e.At, Expiring: e.Due != nil}
	}
	if r := n.Jobs(); r != nil {
		p.Jobs = r.Counts()
	}
	if term := n.Term(); term != nil && term.IsReady() {
		p.Cluster = n.clusterMetrics(term)
		p.Cluster.PagesUsed = n.Witness.PagesUsed(term)
	}
	return p
}

func (n *Node) clusterMetrics(term *leader.Term) *metrics.Cluster {
	view := term.View()
	c := jobs.Counters(view)
	voters, answering, _ := term.CountResponsive()
	memory := term.Memory()
	return &metrics.Cluster{
		StateBytes: memory.Used, MaxStateBytes: memory.Limit,
		Keys: c.Keys, Holders: c.Holders, Waiters: c.Waiters, Sessions: c.Sessions,
		Grants: c.Grants, Releases: c.Releases, Expirations: c.Expirations,
		Voters: voters, VotersResponding: answering, VotersExpected: n.Dashboard.ExpectedVoters(term), Commits: n.Leadership.commits.Histogram(),
		Alone: n.Dashboard.RunsAlone(), Verdict: n.Dashboard.Severity(term), Jobs: jobs.Metrics(view, n.Config.Hooks.WallClock()),
	}
}
