package bootstrap

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/bootstrap/advice"
	"github.com/godistlock/distlock/internal/bootstrap/giveup"
	"github.com/godistlock/distlock/internal/bootstrap/protocol"
	"github.com/godistlock/distlock/internal/bootstrap/rules"
	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/peers"
	"github.com/godistlock/distlock/internal/replica"
	"github.com/godistlock/distlock/internal/replica/store"
	"github.com/godistlock/distlock/internal/wire"
)

// A cluster can lose its majority without any proof, as when machines vanish. An operator then
// confirms with Reform that the silent members have stopped, and the others found a new cluster.
//
// Reform is a sequence of calls, because an operator waits for its result. rules/reform.go has
// its checks.

var errNothingToRepair = errors.New("the cluster has a leader, so there is nothing to fix")

// Reform ends this process's cluster although the loss of its majority is not proven. The operator
// guarantees that the members named in gone have stopped. An empty list stands for all members that
// do not answer.
func (dr *Driver) Reform(ctx context.Context, gone []string) error {
	return dr.despiteOldHeartbeat(ctx, errNothingToRepair, func() error { return dr.reform(ctx, gone) })
}

// despiteOldHeartbeat repeats step once if it fails with errLed, although the session has no
// leader. A network that has just healed may deliver an old heartbeat, but only a real leader sends
// another.
func (dr *Driver) despiteOldHeartbeat(ctx context.Context, errLed error, step func() error) error {
	err := step()
	if !errors.Is(err, errLed) || dr.contact.LeaderLostAt().IsZero() {
		return err
	}
	if base.Sleep(ctx, 2*replica.SuspectAfter, nil) != nil {
		return err
	}
	return step()
}

func (dr *Driver) reform(ctx context.Context, gone []string) error {
	var (
		plan    rules.ReformPlan
		cluster wire.UUID
		before  []gossip.Member
	)
	err := dr.onLoop(ctx, func() error {
		plan = dr.gatherMember().PlanReform()
		cluster = dr.machine.Cluster()
		before = dr.recovery.members
		switch plan {
		case rules.AwaitOpening:
			return advice.NotOpened(dr.machine.Wait())
		case rules.FoundWithFewer:
			cluster = dr.lastEndedCluster()
		}
		return nil
	})
	switch {
	case err != nil:
		return err
	case plan == rules.ConfirmAddresses:
		return dr.confirmAtLeader(ctx, gone)
	case plan == rules.FoundWithFewer:
		return dr.reformAfterEnd(ctx, cluster, gone)
	}
	return dr.reformLeaderless(ctx, cluster, before, gone)
}

// lastEndedCluster returns the cluster that has ended last. If none has, it invents one, because
// the messages of Reform must name a cluster.
func (dr *Driver) lastEndedCluster() wire.UUID {
	if last := dr.ended.Latest(1); len(last) > 0 {
		return last[0]
	}
	return wire.NewUUID()
}

// confirmAtLeader lets the grace period of a new cluster end although addresses are unaccounted
// for.
func (dr *Driver) confirmAtLeader(ctx context.Context, gone []string) error {
	if dr.grace.Status().Grants {
		return errNothingToRepair
	}
	if err := dr.checkUnnamed(ctx, gone); err != nil {
		return err
	}
	_, err := dr.host.AskLeader(ctx, wire.CallConfirmReform, nil)
	return err
}

// reformLeaderless ends cluster, which has no leader.
func (dr *Driver) reformLeaderless(ctx context.Context, cluster wire.UUID, before []gossip.Member, gone []string) error {
	s := dr.prober.surveyForReform(cluster, before)
	if s.EndReported() || dr.identity.ClusterID() != cluster { // it may have ended during the survey
		return dr.reformAfterEnd(ctx, cluster, gone)
	}
	if s.Count().All == 0 && len(gone) == 0 {
		if err := dr.checkRememberedServers(); err != nil {
			return err
		}
	}
	if refusal := s.CheckReform(gone); refusal.Kind != rules.NoRefusal {
		return advice.ReformRefused(refusal, s.Count())
	}
	if err := dr.checkUnnamed(ctx, gone); err != nil {
		return err
	}
	return dr.foundWithReachable(ctx, cluster, s)
}

// checkRememberedServers is the check of a process that has started after the voters stopped, and
// so does not know who they were. It returns an error unless this process remembers Raft servers,
// and each of them answers or is provably gone.
func (dr *Driver) checkRememberedServers() error {
	var servers []gossip.Member
	for server, p := range dr.peers.KnownServers() {
		servers = append(servers, gossip.Member{Meta: gossip.Meta{Server: server, Name: p.Name, Addr: p.Addr}})
	}
	silent := rules.NamesOf(rules.Having(rules.Unproven, dr.prober.probeMembers(servers)))
	if len(servers) > 0 && len(silent) == 0 {
		return nil
	}
	slices.Sort(silent)
	return advice.UnknownVoters(slices.Compact(silent))
}

// reformAfterEnd founds the successor of cluster, which has already ended. It fails if a successor
// exists, or may exist among silent processes that the operator has not named.
func (dr *Driver) reformAfterEnd(ctx context.Context, cluster wire.UUID, gone []string) error {
	if name, found := dr.findSuccessor(ctx, cluster); found {
		return advice.SuccessorExists(name)
	}
	if err := dr.checkUnnamed(ctx, gone); err != nil {
		return err
	}
	return dr.foundWithReachable(ctx, cluster, survey{})
}

// findSuccessor looks for a process that may hold locks in another cluster than ended.
func (dr *Driver) findSuccessor(ctx context.Context, ended wire.UUID) (name string, found bool) {
	dr.peers.RefreshSeeds(ctx, roundTimeout)
	addrs := append(addrsOf(dr.prober.foreignMembers()), dr.peers.FounderAddresses()...)
	ctx, cancel := context.WithTimeout(ctx, roundTimeout+dr.peers.DialDelay())
	defer cancel()
	answers := dr.prober.Ask(ctx, Question{Limit: roundTimeout}, anyoneAt(addrs)...)
	return dr.recognizeAll(answers).Successor(answers, ended)
}

// checkUnnamed returns an error if the silent addresses that gone does not name can be the majority
// of another cluster.
func (dr *Driver) checkUnnamed(ctx context.Context, gone []string) error {
	if len(gone) == 0 {
		return nil
	}
	unnamed, unplaced := dr.splitByNames(gone)
	answers := dr.prober.Ask(ctx, whoIsThere(), anyoneAt(addrsOf(unnamed))...)
	silent, mayHide := rules.UnnamedAddresses{Answers: answers, Unplaced: len(unplaced), Voters: dr.cfg.Voters}.MayHideCluster()
	if !mayHide {
		return nil
	}
	dr.prober.addNeededByReform(silent)
	return advice.UnnamedAddresses(silent)
}

// splitByNames returns the listed processes that may vote and that gone does not name, and the
// names in gone that belong to no listed address.
func (dr *Driver) splitByNames(gone []string) (unnamed []gossip.Member, unplaced []string) {
	members := dr.peers.Gossip.Members()
	unplaced = slices.Clone(gone)
	for _, addr := range inFamily(dr.peers.ConfiguredAddresses(), dr.peers.Gossip.Advertised()) {
		m := gossip.Member{Meta: gossip.Meta{Name: addr, Addr: addr, MayVote: true}}
		if i := slices.IndexFunc(members, func(m gossip.Member) bool { return m.Addr == addr }); i >= 0 {
			m = members[i]
		}
		namesIt := func(name string) bool { return name == m.Name || name == addr }
		unplaced = slices.DeleteFunc(unplaced, namesIt)
		if m.MayVote && !slices.ContainsFunc(gone, namesIt) {
			unnamed = append(unnamed, m)
		}
	}
	return unnamed, unplaced
}

// foundWithReachable makes the reachable processes give up cluster and found the next one,
// regardless of their Config.Expect. These are the members that have answered and the processes
// that belong to no cluster. Each of them must receive the new Expect, because this process may be
// unable to found a cluster itself.
func (dr *Driver) foundWithReachable(ctx context.Context, cluster wire.UUID, s survey) error {
	running := s.membersFor(s.Running())
	more := dr.findReachable(cluster, running)
	ev := protocol.ClusterEnded{Cluster: cluster, Reason: giveup.Reformed, Expect: 1 + len(running) + more.all}
	allAgree := dr.prober.notifyMembers(ev, s, more.members...)
	if !allAgree {
		// Some members have given up the cluster by now, so one more try is worthwhile. A voter may have
		// answered too late, because its Raft waits for dials to stop. A new member that knows only the
		// surviving voter refuses until that voter has given up the cluster.
		allAgree = dr.prober.notifyMembers(ev, s, more.members...)
	}
	if !allAgree {
		return errors.New("a member did not forget the cluster; try again")
	}
	refused, err := dr.notifyFree(ctx, ev, more.free)
	if err != nil {
		return err
	}
	if err := dr.despiteOldHeartbeat(ctx, errHasLeader, func() error { return dr.requestGiveUp(ctx, ev) }); err != nil {
		return err
	}
	// A process that has given up the cluster takes calls only from those that have done so too.
	_, err = dr.notifyFree(ctx, ev, refused)
	return err
}

// reachable holds processes that answer, and that a survey has not counted.
type reachable struct {
	members []gossip.Member // the processes of the cluster that ends
	free    []gossip.Member // the processes of no cluster
	// all also counts the founders of the next cluster. Those need no message, but the others must not
	// found a second cluster without them.
	all int
}

// findReachable probes the live processes except counted. Their answers decide, and not gossip,
// because a process may be joining cluster, or a concurrent Reform may just have freed it.
func (dr *Driver) findReachable(cluster wire.UUID, counted []gossip.Member) (r reachable) {
	others := slices.DeleteFunc(slices.Clone(dr.peers.Gossip.Members()), func(m gossip.Member) bool {
		return !dr.isOtherLive(m) || hasInstance(counted, m.Instance)
	})
	// The caller's context does not count here, because its end would make Expect too small.
	answers := dr.prober.Ask(dr.ctx, whoIsThere(), anyoneAt(addrsOf(others))...)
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

// notifyFree sends ev to processes that belong to no cluster. It returns those that have refused
// the call.
func (dr *Driver) notifyFree(ctx context.Context, ev protocol.ClusterEnded, free []gossip.Member) (refused []gossip.Member, failed error) {
	var mu sync.Mutex // guards both results
	dr.peers.ForEach(free, func(m gossip.Member) {
		_, err := dr.peers.CallAddr(ctx, m.Addr, m.Server, wire.CallClusterEnded, EncodeClusterEnded(ev))
		mu.Lock()
		defer mu.Unlock()
		switch {
		case peers.HasGivenUpCluster(err):
			refused = append(refused, m)
		case err != nil:
			failed = fmt.Errorf("%q was not notified; try again: %w", m.Name, err)
		}
	})
	return refused, failed
}

// reformByFile calls Reform if an operator has written the file "reform" into the DataDir. The file
// names the members that have stopped.
func (dr *Driver) reformByFile() {
	if dr.cfg.Dir == "" {
		return
	}
	gone, ok, err := store.ConsumeReformFile(dr.cfg.Dir)
	if err != nil {
		if dr.reformFileLog.Due(time.Now(), err.Error()) {
			dr.cfg.Logger.Warn(`the file "reform" in DataDir is not read: fix the error, then write the file again`,
				"error", err)
		}
	}
	if !ok {
		return
	}
	dr.host.Go(func() { // ends with the timeouts of the calls
		if err := dr.Reform(dr.ctx, gone); err != nil {
			dr.cfg.Logger.Warn(`the file "reform" in DataDir has changed nothing; fix the error, then write the file again`, "error", err)
		}
	})
}
