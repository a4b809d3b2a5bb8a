package bootstrap

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
)

// The grace period of a new cluster.
//
// When all voters of a cluster have lost their logs, their processes bootstrap a new cluster. A
// process that they do not know may still hold a lock of the old cluster. So a new cluster opens in
// a grace period, in which it grants nothing:
//
//  1. A process that has lost its leader dials every configured address (warnFounders). Its Hello
//     names its cluster and says for how long a lock of that cluster may still be held.
//  2. Every process records these warnings from the moment it starts (otherClusters).
//  3. The leader of the new cluster asks every process that it sees (askFounders). Each process
//     replies once it has listened for listenFor. It also names the configured addresses that have
//     not answered it yet. An overloaded port counts like such an address, because the process may
//     have missed a Hello. The leader discards the records of processes that have given up their
//     locks since. A client cannot do that itself, because its gossip lists few processes.
//  4. The leader commits the end of the grace period when no process knows of a lock that may still
//     be held, and every configured address has answered. For addresses that do not answer, it
//     waits for the longest SessionTTL of its members (Self.LongestTTL).
//  5. An earlier cluster that still has a leader seldom dials, so the new leader searches for it
//     (watchOtherClusters). If that cluster exists, the new leader commits the end of its own
//     cluster, which has granted nothing. The members then join the earlier cluster.
//
// In an ordinary first start all this takes listenFor.

const (
	// listenFor is how long a process listens for other clusters before the leader of a new cluster
	// may rely on its reply. A process without a leader dials more often than that.
	listenFor = 300 * time.Millisecond

	// maxListen is how long a process listens during one call of the leader.
	maxListen = time.Second

	// sessionDelay is how long new sessions, and therefore Join, wait for the end of the grace period.
	// The processes of a first start rarely start at the same moment. After this time, sessions are
	// created and lock requests wait instead.
	sessionDelay = 3 * time.Second

	// minGrace is the minimum time that each leader waits for unanswered addresses, however long
	// earlier leaders have waited. Each leader must ask for other clusters itself.
	minGrace = time.Second

	firstTick     = 100 * time.Millisecond  // pause between two rounds, during sessionDelay
	graceTick     = time.Second             // pause between two rounds, after sessionDelay
	graceTimeout  = listenFor + time.Second // timeout of one round of askFounders
	graceLogEvery = time.Minute             // interval of the warning in the log
	handshakeWait = 500 * time.Millisecond  // extra wait for pending handshakes after listenFor
	maxFounders   = 64                      // founders that the leader asks
	maxUnanswered = 8                       // addresses in one Reply
)

// ReportOtherLocks returns this process's reply to the leader of a new cluster. It blocks until
// Listen returns.
func (gr *Grace) ReportOtherLocks(ctx context.Context) (GraceReply, error) {
	// With slow lookups, Listen outlasts the leader's call. The leader must still get the known locks.
	listening, cancel := context.WithTimeout(ctx, maxListen)
	defer cancel()
	overloaded, err := gr.Listen(listening)
	if listening.Err() != nil && ctx.Err() == nil {
		return GraceReply{
			Held:       gr.others.except(gr.self.ClusterID(), time.Now()),
			Unanswered: []string{fmt.Sprintf("any process that has not looked up the address of %q yet", gr.cfg.Name)},
		}, nil
	}
	if err != nil {
		return GraceReply{}, err
	}
	// Read Unanswered before Held: an address that has just answered may belong to another cluster.
	a := GraceReply{Unanswered: gr.withoutOtherGroups(gr.peers.Gossip.Unverified())}
	a.Held = gr.foreignLocks(ctx)
	if overloaded { // first, so that the limit does not remove it
		text := fmt.Sprintf("any process that cannot reach the overloaded port of %q", gr.cfg.Name)
		a.Unanswered = slices.Insert(a.Unanswered, 0, text)
	}
	a.Unanswered = a.Unanswered[:min(len(a.Unanswered), maxUnanswered)]
	if since := gr.self.gatheredAt(); !since.IsZero() {
		a.Waited = min(time.Since(since), wire.MaxHeldFor)
	}
	return a, nil
}

// Listen blocks until every leaderless process that can reach this process has had time to report
// its locks. The wait restarts when such a process gives up its locks. overloaded reports whether
// the port may have lost a Hello in that time. Listen fails if ctx ends or the node stops first.
func (gr *Grace) Listen(ctx context.Context) (overloaded bool, err error) {
	for {
		gr.mu.Lock()
		since := gr.listening
		gr.mu.Unlock()
		left := listenFor + max(time.Until(since), time.Until(gr.peers.DiscoveredBy()))
		if left <= 0 {
			break
		}
		select {
		case <-time.After(left):
		case <-ctx.Done():
			return false, ctx.Err()
		case <-gr.ctx.Done():
			return false, gr.ctx.Err()
		}
	}
	since := time.Now().Add(-listenFor)
	late, cancel := context.WithTimeout(ctx, handshakeWait)
	defer cancel()
	gr.host.Mux().AwaitHandshakes(late) // a distant process may have dialed in time
	return gr.host.Mux().OverloadedSince(since), nil
}

// withoutOtherGroups removes from addrs the processes of other groups, which cannot hold locks of
// this group.
func (gr *Grace) withoutOtherGroups(addrs []string) []string {
	others := make(map[string]bool)
	for _, x := range gr.host.Mux().RejectedPeers() {
		if x.Reason == "group" && !x.Incoming {
			others[x.Addr] = true
		}
	}
	return slices.DeleteFunc(addrs, func(addr string) bool { return others[addr] })
}

// EndGracePeriod commits the end of the grace period as soon as the founders allow it. It also
// decides when sessions may be created. It returns at the latest when term ends.
func (gr *Grace) EndGracePeriod(term *leader.Term) {
	ctx, end, ok := term.Context(gr.ctx)
	defer end()
	if !ok || !gr.awaitOpen(ctx, term) {
		return
	}
	defer func() {
		if ctx.Err() == nil {
			term.AllowSessions()
		}
	}()
	if term.Resumes && !term.View().InGracePeriod() {
		gr.awaitOtherClusters(ctx, term)
		return
	}
	began, founders, logged := time.Now(), gr.founders(), time.Time{}
	since, reported := began, reports{}
	var heldUntil time.Time                           // the first expiry that was reported
	gr.host.Go(func() { gr.watchOtherClusters(ctx) }) // ends with ctx
	for term.View().InGracePeriod() && !term.View().Dissolved() {
		found := gr.askFounders(ctx, founders, reported)
		// This process may have heard of more locks since its own reply.
		found.Held = append(found.Held, gr.foreignLocks(ctx)...)
		if last := found.last(); heldUntil.IsZero() {
			heldUntil = last.Until
		} else if last.Until.Sub(heldUntil) >= gr.self.LongestTTL() {
			gr.yieldTo(ctx, term, last.From)
			return
		}
		if at := time.Now().Add(-found.Waited); at.Before(since) {
			since = at // this part of the grace period has passed already
		}
		left := max(gr.self.LongestTTL()-time.Since(since), minGrace-time.Since(began))
		if found.isEmpty() || len(found.Held) == 0 && left <= 0 {
			// Another cluster may have granted locks since the bootstrap.
			if _, err := term.Propose(ctx, raftfsm.RaiseFences{Term: term.Number}); err != nil {
				return // the term has ended
			}
			if _, err := term.Propose(ctx, raftfsm.EndGracePeriod{Term: term.Number}); err != nil {
				return // the term has ended
			}
			if !logged.IsZero() {
				gr.cfg.Logger.Info("the grace period has ended: this cluster grants locks")
			}
			continue
		}
		why := found.describe(gr.cfg.Hooks.Now(), left)
		term.GraceReason.Store(&why)
		latest := time.Now().Add(max(left, time.Until(found.last().Until)+graceTick))
		term.GraceEnd.Store(&latest)
		pause := firstTick
		if time.Since(began) >= sessionDelay {
			term.AllowSessions()
			pause = graceTick
			if time.Since(logged) >= graceLogEvery && ctx.Err() == nil {
				logged = time.Now()
				gr.cfg.Logger.Warn("grace period: " + why)
			}
		}
		if left > 0 {
			pause = min(pause, left)
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return
		}
	}
}

// yieldTo ends the new cluster of term, because the cluster of the process named holder still
// grants locks. That happens if most processes of an in-memory cluster restart while they are
// partitioned from its voters.
func (gr *Grace) yieldTo(ctx context.Context, term *leader.Term, holder string) {
	gr.cfg.Logger.Info("this new cluster ends before it has granted a lock: its members join the cluster of another process", "member", holder)
	if _, err := term.Propose(ctx, raftfsm.Retire{Term: term.Number}); err != nil {
		// The term has ended. The next leader checks again.
		gr.cfg.Logger.Debug("the end of the new cluster was not committed", "error", err)
	}
}

// GracePeriod returns the reason why the cluster grants no locks yet, according to the local
// replica. It returns "" if there is no grace period or no local replica.
func (gr *Grace) GracePeriod() string {
	if fsm := gr.self.fsm.Load(); fsm == nil || !fsm.View().InGracePeriod() {
		return ""
	}
	if term := gr.host.Term(); term != nil {
		return term.GraceText()
	}
	return raftfsm.GracePeriodText
}

// awaitOpen blocks until the cluster has opened or ctx ends. It reports whether the cluster is
// open.
func (gr *Grace) awaitOpen(ctx context.Context, term *leader.Term) bool {
	for {
		changed := gr.host.Changed()
		if term.View().Open() {
			return true
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return false
		}
	}
}

// founders returns the names of the processes that the leader asks: the live processes that belong
// to no other cluster, at most maxFounders.
func (gr *Grace) founders() map[string]bool {
	names, cluster := map[string]bool{gr.cfg.Name: true}, gr.self.ClusterID()
	for _, m := range gr.peers.Gossip.Members() {
		if gossip.IsLive(m) && (m.Cluster == cluster || m.Cluster.IsZero()) && len(names) < maxFounders {
			names[m.Name] = true
		}
	}
	return names
}

// reports has the locks in the latest reply of each instance. They still count after that instance
// has stopped, because it may be the only one that has heard of them.
type reports map[wire.UUID][]OtherLocks

// askFounders asks all founders concurrently and merges their replies. It deletes a founder from
// the map if its reply is empty or it has left. A founder that does not reply counts as unanswered
// itself: it may have heard of an earlier cluster.
func (gr *Grace) askFounders(ctx context.Context, founders map[string]bool, reported reports) (found GraceReply) {
	ctx, cancel := context.WithTimeout(ctx, graceTimeout)
	defer cancel()
	var mu sync.Mutex // guards founders, reported and found from here on
	var asked sync.WaitGroup
	ended := gr.ended()
	for _, m := range gr.peers.Gossip.Members() { // a name repeats only if live processes share it
		mu.Lock()
		wanted := founders[m.Name]
		if m.State == gossip.Left {
			delete(founders, m.Name)
		}
		mu.Unlock()
		if !wanted || !gossip.IsLive(m) {
			continue
		}
		asked.Go(func() {
			a, err := gr.askFounder(ctx, m)
			// In a large fleet a founder lists few other processes. It cannot know that they have answered
			// or have given up their locks.
			a.Unanswered, a.Held = gr.peers.Gossip.StillUnanswered(a.Unanswered), slices.DeleteFunc(a.Held, ended)
			mu.Lock()
			defer mu.Unlock()
			if err == nil && a.isEmpty() {
				delete(founders, m.Name)
			}
			if err == nil {
				reported[m.Instance] = a.Held
			}
			found.Waited = max(found.Waited, a.Waited)
			found.Unanswered = append(found.Unanswered, a.Unanswered...)
		})
	}
	asked.Wait()
	for _, held := range reported {
		found.Held = append(found.Held, held...)
	}
	found.Held = slices.DeleteFunc(found.Held, func(l OtherLocks) bool { return ended(l) || !time.Now().Before(l.Until) })
	if found.isEmpty() {
		for name := range founders {
			found.Unanswered = append(found.Unanswered, fmt.Sprintf("%q", name))
		}
	}
	slices.Sort(found.Unanswered)
	found.Unanswered = slices.Compact(found.Unanswered)
	return found
}

// askFounder returns the reply of m, which may be this process.
func (gr *Grace) askFounder(ctx context.Context, m gossip.Member) (GraceReply, error) {
	if m.Instance == gr.cfg.Instance {
		return gr.ReportOtherLocks(ctx)
	}
	body, err := gr.peers.CallAddr(ctx, m.Addr, wire.UUID{}, wire.CallOtherLocks, nil)
	if err != nil {
		return GraceReply{}, err
	}
	return DecodeGraceReply(body, time.Now())
}
