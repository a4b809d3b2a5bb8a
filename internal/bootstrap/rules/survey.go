package rules

import (
	"slices"

	"github.com/godistlock/distlock/internal/wire"
)

// A cluster in memory that has lost most of its voters never elects a leader again, so its
// survivors must end it. But silent voters may be granting locks behind a partition. This file
// decides from the probes of the members whether the end is certain.

// Probed is a server, and the answer at its address.
type Probed struct {
	Server
	Answer Answer
}

// Having returns those of all whose answers prove l.
func Having(l Liveness, all ...[]Probed) []Probed {
	return slices.DeleteFunc(slices.Concat(all...), func(p Probed) bool {
		liveness, _ := p.Judge(p.Answer)
		return liveness != l
	})
}

// Survey has all that a process has heard from the members of its cluster, which has no leader.
// A whole fleet may be asking, so each list is filled only if the ones before it leave a need.
type Survey struct {
	Cluster   wire.UUID
	ForReform bool // an operator wants to end the cluster, so all members are asked

	RunsRaft, Votes, HasDataDir bool // this process
	Witnessed                   bool // the cluster has committed the witness
	InUse                       bool // a member has had a leader within the last SessionTTL

	Voters  []Probed // without this process
	Others  []Probed // the other members; see NeedsOthers
	Foreign []Probed // members of other clusters, which may know of the end
	// Replacements has the processes in the places of Replaced voters, and the leaders that they name.
	Replacements []Answer
}

// Count sums up the voters.
func (s Survey) Count() VoterCount {
	count := VoterCount{All: len(s.Voters), Running: len(Having(Running, s.Voters)), Unproven: len(Having(Unproven, s.Voters))}
	count.Durable = s.RunsRaft && s.HasDataDir || slices.ContainsFunc(s.Voters, func(p Probed) bool { return p.Durable })
	if s.Votes {
		count.All++
		count.Running++
	}
	return count
}

// VotersRun reports whether a majority of the voters answers, or this process leaves the recovery
// to the voters.
func (s Survey) VotersRun() bool {
	count := s.Count()
	return count.MajorityRuns() || !s.ForReform && count.LeavesRecoveryToVoters(s.RunsRaft)
}

// EndReported reports whether a process says that the cluster has ended, and that is believable.
func (s Survey) EndReported() bool {
	isReported := slices.ContainsFunc(slices.Concat(s.Voters, s.Others, s.Foreign), func(p Probed) bool { return p.Answer.ReportsEnd() })
	const fromMember = false
	return isReported && s.Count().CheckReport(fromMember, s.InUse) == NoObjection
}

// NeedsOthers reports whether the answers so far leave the fate of the cluster open.
func (s Survey) NeedsOthers() bool { return !s.VotersRun() && !s.EndReported() }

// NeedsAllOthers reports whether s may end the cluster. Otherwise a few others are enough, which
// may know more.
func (s Survey) NeedsAllOthers() bool { return s.ForReform || s.Count().MajorityGone() }

// NeedsReplacements reports whether only a leader would still keep the cluster from ending.
func (s Survey) NeedsReplacements() bool { return s.ForReform || s.Next() == EndWithAllOthers }

// Running returns the members that answer and still belong to the cluster.
func (s Survey) Running() []Probed { return Having(Running, s.Voters, s.Others) }

// Candidates returns the silent members that may have got a vote behind a partition. The others
// can only hold locks, and the next grace period outlasts those. With a witness none counts,
// because the record keeps a next cluster from granting beside this one. A memory cluster gives no
// role to a process with a DataDir.
func (s Survey) Candidates() []Probed {
	count := s.Count()
	isInMemory := count.All > 0 && !count.Durable
	return slices.DeleteFunc(Having(Unproven, s.Others), func(p Probed) bool {
		isUnfit := isInMemory && p.Durable
		mayHaveVote := p.MayVote && (p.Standby || p.Alive && !isUnfit)
		return s.Witnessed || !mayHaveVote
	})
}

// Unproven returns the silent members that may have a majority on the other side of a partition.
func (s Survey) Unproven() []Probed { return append(Having(Unproven, s.Voters), s.Candidates()...) }

// FindsLeader reports whether the cluster goes on with other voters. They have all restarted, one
// at a time, while this process was cut off.
func (s Survey) FindsLeader() bool {
	return slices.ContainsFunc(s.Replacements, func(a Answer) bool { return a.Leader.Leads && a.Welcome.Cluster == s.Cluster })
}

// Referrals returns the addresses at which the Replacements presume the leader of the cluster.
func (s Survey) Referrals() (addrs []string) {
	for _, a := range s.Replacements {
		if a.Welcome.Cluster == s.Cluster {
			addrs = append(addrs, a.Referral())
		}
	}
	return addrs
}

// SurveyStep is what a member does after a Survey.
type SurveyStep uint8

// The steps after a Survey.
const (
	KeepCluster      SurveyStep = iota
	AskForGoodbyes              // a missed goodbye may be the proof that the next Survey needs
	BelieveEnd                  // give up the cluster: giveup.EndFoundByProbe
	EndWithAllOthers            // tell all members, and if all agree: giveup.MajorityGone
)

// Next returns the step that follows s.
func (s Survey) Next() SurveyStep {
	switch {
	case s.EndReported():
		return BelieveEnd
	case s.Count().Durable: // only an operator can know that the voters never return with their logs
		return KeepCluster
	case s.VotersRun(), s.FindsLeader():
		return KeepCluster
	case len(s.Unproven()) > 0:
		return AskForGoodbyes
	}
	return EndWithAllOthers
}
