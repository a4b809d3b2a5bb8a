package recovery

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/formation/advice"
	"github.com/godistlock/distlock/internal/formation/giveup"
	"github.com/godistlock/distlock/internal/formation/grace"
	"github.com/godistlock/distlock/internal/formation/probe"
	"github.com/godistlock/distlock/internal/formation/protocol"
	"github.com/godistlock/distlock/internal/formation/rules"
	"github.com/godistlock/distlock/internal/formation/self"
	"github.com/godistlock/distlock/internal/formation/witness"
	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/peers"
	"github.com/godistlock/distlock/internal/replica"
	"github.com/godistlock/distlock/internal/replica/store"
	"github.com/godistlock/distlock/internal/transport/discovery"
	"github.com/godistlock/distlock/internal/wire"
)

// Reformer carries out an operator's Reform.
//
// A cluster can lose its majority without leaving any proof, for example when machines vanish. An
// operator then calls Reform to confirm that the unresponsive members have stopped, and the rest
// bootstrap a new cluster.
//
// Reform is written as a sequence of blocking calls, because an operator is waiting for the result.
// Its checks are in rules/reform.go.
type Reformer struct {
	self.Env
	loop       Loop
	monitor    *Monitor
	identity   *self.Identity
	ended      *self.EndedClusters
	contact    *self.LeaderContact
	voters     *self.Voters
	prober     *probe.Prober
	recognizer *probe.Recognizer
	quorum     *QuorumProber
	witness    *witness.Witness
	grace      *grace.Gate

	// OnSuccess, if set, is called after each successful Reform, even one that the file "reform"
	// requested. Set it before the driver loop starts.
	OnSuccess func()

	fileLog base.LogLimiter // rate-limits the warning about an unreadable "reform" file
}

// Reform terminates this process's cluster without proof that its majority is lost. The operator
// guarantees that the named members have stopped. An empty list means all unresponsive members.
func (rf *Reformer) Reform(ctx context.Context, gone []string) error {
	err := rf.despiteOldHeartbeat(ctx, advice.ErrNothingToRepair, func() error { return rf.reform(ctx, gone) })
	if err == nil && rf.OnSuccess != nil {
		rf.OnSuccess()
	}
	return err
}

// despiteOldHeartbeat runs the given function, and retries it once after a delay if it fails with
// errLed ("the cluster has a leader") even though our session has no leader. A network that has
// just healed may deliver a stale Raft heartbeat, which briefly makes it look as if there were one.
// Only a live leader keeps sending heartbeats.
func (rf *Reformer) despiteOldHeartbeat(ctx context.Context, errLed error, step func() error) error {
	err := step()
	if !errors.Is(err, errLed) || rf.contact.LeaderLostAt().IsZero() {
		return err
	}
	if base.Sleep(ctx, 2*replica.SuspectAfter, nil) != nil {
		return err
	}
	return step()
}

func (rf *Reformer) reform(ctx context.Context, gone []string) error {
	var (
		plan    rules.ReformPlan
		cluster wire.UUID
		before  []gossip.Member
	)
	err := rf.loop.Call(ctx, func() error {
		plan = rf.monitor.gatherMember().PlanReform()
		cluster = rf.loop.Standing().Cluster
		before = rf.monitor.members
		switch plan {
		case rules.AwaitOpening:
			return advice.NotOpened(rf.loop.Wait())
		case rules.FoundWithFewer:
			cluster = rf.lastEndedCluster()
		}
		return nil
	})
	switch {
	case err != nil:
		return err
	case plan == rules.ConfirmAddresses:
		return rf.confirmAtLeader(ctx, gone)
	case plan == rules.FoundWithFewer:
		return rf.reformAfterEnd(ctx, cluster, gone)
	}
	return rf.ReformLeaderless(ctx, cluster, before, gone)
}

// lastEndedCluster returns the most recently terminated cluster. If there is none, it makes up an
// ID, because the notifications that Reform sends to other processes must name a cluster.
func (rf *Reformer) lastEndedCluster() wire.UUID {
	if last := rf.ended.Latest(1); len(last) > 0 {
		return last[0]
	}
	return wire.NewUUID()
}

// confirmAtLeader ends the leader's wait for detached locks that it doesn't know. If there is none,
// it tells a new cluster's leader that it may finish its grace period even though some seed
// addresses haven't responded.
func (rf *Reformer) confirmAtLeader(ctx context.Context, gone []string) error {
	if len(gone) == 0 && rf.GiveUpLocks(ctx) == nil {
		return nil
	}
	if rf.grace.Status().Grants {
		return advice.ErrNothingToRepair
	}
	if err := rf.checkUnnamed(ctx, gone); err != nil {
		return err
	}
	_, err := rf.Host.AskLeader(ctx, wire.CallConfirmReform, nil)
	return err
}

// GiveUpLocks ends the leader's wait for an earlier cluster's detached locks that it doesn't know.
// The operator guarantees that their holders have stopped. It also ends the wait for unreadable
// pages of jobs, and fails if there is neither wait.
func (rf *Reformer) GiveUpLocks(ctx context.Context) error {
	_, err := rf.Host.AskLeader(ctx, wire.CallGiveUpLocks, nil)
	return err
}

// ReformLeaderless implements Reform for a cluster that has no leader. before is the gossip member
// list from when it last had one.
func (rf *Reformer) ReformLeaderless(ctx context.Context, cluster wire.UUID, before []gossip.Member, gone []string) error {
	s := rf.quorum.probeForReform(cluster, before)
	if s.EndReported() || rf.identity.ClusterID() != cluster { // the cluster has already terminated
		return rf.reformAfterEnd(ctx, cluster, gone)
	}
	if s.Count().All == 0 {
		s.Remembered = rf.quorum.ProbeMembers(rf.quorum.rememberedServers())
		if err := checkRememberedServers(s.Remembered); err != nil && len(gone) == 0 {
			return err
		}
	}
	if err := rf.checkNames(gone); err != nil {
		return err
	}
	if refusal := s.CheckReform(gone); refusal.Kind != rules.NoRefusal {
		return advice.ReformRefused(refusal, s.Count())
	}
	if err := rf.checkUnnamed(ctx, gone); err != nil {
		return err
	}
	return rf.bootstrapWithReachable(ctx, cluster, s)
}

// checkRememberedServers decides whether Reform may proceed without names when this process doesn't
// know who the voters were, because it started after they stopped. It returns an error unless this
// process remembers some Raft servers and each of them either responds or is provably gone.
func checkRememberedServers(servers []rules.Probed) error {
	silent := rules.NamesOf(rules.WithLiveness(rules.Unproven, servers))
	if len(servers) > 0 && len(silent) == 0 {
		return nil
	}
	slices.Sort(silent)
	return advice.UnknownVoters(slices.Compact(silent))
}

// reformAfterEnd bootstraps a successor to cluster, which has already terminated. It fails if a
// successor exists, or could exist among unresponsive processes that the operator didn't name.
func (rf *Reformer) reformAfterEnd(ctx context.Context, cluster wire.UUID, gone []string) error {
	if name, found := rf.findSuccessor(ctx, cluster); found {
		return advice.SuccessorExists(name)
	}
	if err := rf.checkUnnamed(ctx, gone); err != nil {
		return err
	}
	return rf.bootstrapWithReachable(ctx, cluster, QuorumResult{})
}

// findSuccessor looks for a process that may hold locks in a cluster other than the given
// terminated one.
func (rf *Reformer) findSuccessor(ctx context.Context, ended wire.UUID) (name string, found bool) {
	rf.Peers.RefreshSeeds(ctx, roundTimeout)
	addrs := append(probe.AddrsOf(rf.prober.ForeignMembers()), rf.Peers.FounderAddresses()...)
	ctx, cancel := context.WithTimeout(ctx, roundTimeout+rf.Peers.DialDelay())
	defer cancel()
	answers := rf.prober.Ask(ctx, probe.Request{Limit: roundTimeout}, probe.AnyoneAt(addrs)...)
	return rf.recognizer.RecognizeAll(answers).Successor(answers, ended)
}

// checkNames rejects the words in gone that are neither an address nor a known name. They are typos
// or parts of a remark, so nobody can tell which process the operator has confirmed with them.
func (rf *Reformer) checkNames(gone []string) error {
	unknown := slices.DeleteFunc(slices.Clone(gone), func(word string) bool {
		return discovery.Dialable(word) == nil || rf.KnowsName(word)
	})
	if len(unknown) > 0 {
		return advice.UnknownNames(unknown)
	}
	return nil
}

// checkUnnamed probes the seed addresses that the operator didn't list as stopped. It returns an
// error if the unresponsive addresses could hide another cluster, or if checkNames does.
func (rf *Reformer) checkUnnamed(ctx context.Context, gone []string) error {
	if len(gone) == 0 {
		return nil
	}
	if err := rf.checkNames(gone); err != nil {
		return err
	}
	unnamed, unplaced := rf.splitByNames(gone)
	answers := rf.prober.Ask(ctx, probe.ForIdentity(), probe.AnyoneAt(probe.AddrsOf(unnamed))...)
	silent, mayHide := rules.UnnamedAddresses{
		Answers: answers, Unplaced: len(unplaced), Voters: rf.Config.Voters,
		HasRecord: rf.witness.LastSeen().IsRead() && !rf.witness.LastSeen().MayHideCluster(),
	}.MayHideCluster()
	if !mayHide {
		return nil
	}
	rf.quorum.addNeededByReform(silent)
	return advice.UnnamedAddresses(silent)
}

// splitByNames matches the seed list against the names that the operator listed as stopped. It
// returns the potential voters that the operator didn't name, and the known names that match no
// seed address. An address that isn't in the seed list stands for no other address.
func (rf *Reformer) splitByNames(gone []string) (unnamed []gossip.Member, unplaced []string) {
	members := rf.Peers.Gossip.Members()
	known := rf.knownMembers()
	seeds, _ := rf.Peers.SeedList()
	unplaced = slices.DeleteFunc(slices.Clone(gone), func(name string) bool {
		addr, isKnown := known[name]
		return !isKnown || addr != name && slices.Contains(gone, addr) // don't count one process twice
	})
	for _, addr := range probe.InFamily(rf.Peers.ConfiguredAddresses(), rf.Peers.Gossip.Advertised()) {
		m := gossip.Member{Meta: gossip.Meta{Name: addr, Addr: addr, MayVote: true}}
		if i := slices.IndexFunc(members, func(m gossip.Member) bool { return m.Addr == addr }); i >= 0 {
			m = members[i]
		}
		namesIt := func(name string) bool {
			isItsEntry := seeds.Fixed[addr] && slices.Contains(seeds.Named[name], addr)
			return name == m.Name || name == addr || isItsEntry
		}
		unplaced = slices.DeleteFunc(unplaced, namesIt)
		if m.MayVote && !slices.ContainsFunc(gone, namesIt) {
			unnamed = append(unnamed, m)
		}
	}
	return unnamed, unplaced
}

// bootstrapWithReachable makes the reachable processes abandon the cluster and bootstrap a
// successor. This covers the members that responded to a probe, and responsive processes that have
// no cluster.
//
// Config.Expect is lowered to the number of reachable processes, so that they don't wait for the
// missing ones. Each of them must be told the new value, because this process may not be able to
// bootstrap a cluster itself.
func (rf *Reformer) bootstrapWithReachable(ctx context.Context, cluster wire.UUID, s QuorumResult) error {
	running := s.membersFor(s.Running())
	more := rf.findReachable(cluster, running)
	ev := protocol.ClusterEnded{Cluster: cluster, Reason: giveup.Reformed, Expect: 1 + len(running) + more.all}
	allAgree := rf.quorum.notifyMembers(ev, s, more.members...)
	if !allAgree {
		// Some members have abandoned the cluster by now, so it's worth one retry. A voter may have
		// replied too late because its Raft shutdown was waiting for dials to finish. And a new member
		// that only knows the surviving voter refuses until that voter has abandoned the cluster.
		allAgree = rf.quorum.notifyMembers(ev, s, more.members...)
	}
	if !allAgree {
		return errors.New("a member did not forget the cluster; try again")
	}
	refused, err := rf.notifyFree(ctx, ev, more.free)
	if err != nil {
		return err
	}
	if err := rf.despiteOldHeartbeat(ctx, ErrHasLeader, func() error { return requestAbandon(ctx, rf.loop, ev) }); err != nil {
		return err
	}
	// Processes that had already abandoned the cluster rejected the notification, because we were
	// still a member. Now that we have abandoned the cluster too, notify them again.
	_, err = rf.notifyFree(ctx, ev, refused)
	return err
}

// reachable lists the additional live processes that Reform finds after the quorum-loss probe.
type reachable struct {
	members []gossip.Member // members of the terminating cluster
	free    []gossip.Member // processes with no cluster
	// all is the number of processes in the two lists above, plus those that are already forming the
	// successor cluster. The latter need no notification, but must be counted so that the rest don't
	// bootstrap a second cluster without them.
	all int
}

// findReachable probes the live processes that the caller hasn't already counted. It classifies
// them by their responses, because gossip may be out of date: a process may be joining the cluster,
// or may have just abandoned it because of a concurrent Reform.
func (rf *Reformer) findReachable(cluster wire.UUID, counted []gossip.Member) (r reachable) {
	others := slices.DeleteFunc(slices.Clone(rf.Peers.Gossip.Members()), func(m gossip.Member) bool {
		return !rf.IsOtherLive(m) || probe.HasInstance(counted, m.Instance)
	})
	// Don't use the caller's context. If it were cancelled, the probes would fail, and the successor
	// would expect fewer founders than there are reachable processes.
	answers := rf.prober.Ask(rf.Ctx, probe.ForIdentity(), probe.AnyoneAt(probe.AddrsOf(others))...)
	for i, m := range others {
		p := answers[i].Process()
		if p.Instance != m.Instance {
			continue
		}
		r.all++
		m.Server = p.Server
		switch {
		case p.Cluster.IsZero():
			r.free = append(r.free, m)
		case p.Cluster == cluster:
			r.members = append(r.members, m)
		}
	}
	return r
}

// notifyFree sends ev to processes that have no cluster, and returns those that rejected the call.
func (rf *Reformer) notifyFree(ctx context.Context, ev protocol.ClusterEnded, free []gossip.Member) (refused []gossip.Member, failed error) {
	var mu sync.Mutex // guards the two return values
	rf.Peers.ForEach(free, func(m gossip.Member) {
		_, err := rf.Peers.CallAddr(ctx, m.Addr, m.Server, wire.CallClusterEnded, EncodeClusterEnded(ev))
		mu.Lock()
		defer mu.Unlock()
		switch {
		case peers.HasAbandonedCluster(err):
			refused = append(refused, m)
		case err != nil:
			failed = fmt.Errorf("%q was not notified; try again: %w", m.Name, err)
		}
	})
	return refused, failed
}

// CheckFile calls Reform if an operator has written the file "reform" into the DataDir. The file
// names the members that have stopped.
func (rf *Reformer) CheckFile() {
	if rf.Config.Dir == "" {
		return
	}
	gone, err := store.ConsumeReformFile(rf.Config.Dir, rf.KnowsName)
	// Remove an empty file once there is nothing to reform, or its warning would repeat forever.
	if errors.Is(err, store.ErrNoNames) && !rf.contact.Leaderless() && rf.grace.Status().Grants {
		err = errors.Join(advice.ErrNothingToRepair, store.RemoveReformFile(rf.Config.Dir))
	}
	if err != nil {
		if rf.fileLog.Allow(time.Now(), err.Error()) {
			rf.Config.Logger.Warn(`the file "reform" in DataDir is not read: fix the error, then write the file again`,
				"error", err)
		}
	}
	if len(gone) == 0 { // Reform would take this for all unresponsive members
		return
	}
	rf.Host.Go(func() { // exits when the calls time out
		if err := rf.Reform(rf.Ctx, gone); err != nil {
			rf.Config.Logger.Warn(`the file "reform" in DataDir has changed nothing; fix the error, then write the file again`, "error", err)
		}
	})
}

// KnowsName reports whether this process knows of a member, running or not, with the given name.
// That covers every name that its log, its errors and its dashboard report as missing.
func (rf *Reformer) KnowsName(name string) bool {
	_, isKnown := rf.knownMembers()[name]
	return isKnown
}

// knownMembers returns the last known address of each member by its name, or "" if it has none.
func (rf *Reformer) knownMembers() map[string]string {
	known := map[string]string{advice.Unnamed: ""}
	for _, s := range rf.witness.LastSeen().Servers {
		known[s.Name] = s.Addr
	}
	voters, _ := rf.voters.Others()
	newest, _ := rf.quorum.NewestVoters()
	for _, m := range slices.Concat(rf.quorum.rememberedServers(), rf.quorum.NeededByReform(), rf.quorum.UnresponsiveCandidates(),
		voters, newest, rf.Peers.Gossip.Members()) {
		known[m.Name] = m.Addr
	}
	return known
}
