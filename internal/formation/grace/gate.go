package grace

import (
	"context"
	"strings"
	"sync/atomic"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/formation/advice"
	"github.com/godistlock/distlock/internal/formation/probe"
	"github.com/godistlock/distlock/internal/formation/rules"
	"github.com/godistlock/distlock/internal/formation/self"
	"github.com/godistlock/distlock/internal/formation/witness"
	"github.com/godistlock/distlock/internal/formation/witness/record"
	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
)

// This file is the leader's loop around the decisions in rules/grace.go.

const (
	// maxFenceLag is how far fencing tokens, which are derived from the time, may fall behind the
	// leader's clock. Even with the interval between checks added, it stays below the one minute that
	// docs/runbook.md promises.
	maxFenceLag = time.Minute - 5*probe.CallEvery
	// logObstacleAfter is how long the first grant must be blocked before we log the cause.
	logObstacleAfter = 2 * probe.CallEvery
	// resolveReportedFor is how long the leader keeps attempting split-brain resolution with another
	// cluster after that cluster was last sighted.
	resolveReportedFor = 3 * probe.CallEvery
)

// Gate enforces the grace period, which keeps a cluster from granting locks that another cluster
// may have granted.
type Gate struct {
	self.Env
	identity     *self.Identity
	ttl          *self.TTL
	heldLocks    *self.HeldLocks
	prober       *probe.Prober
	rollCalls    *probe.RollCalls
	foreignPeers *probe.ForeignPeers
	witness      *witness.Witness
	grants       *grantsReport

	resolving     atomic.Bool     // a split-brain resolution is in progress
	splitBrainLog base.LogLimiter // rate-limits split-brain messages per foreign cluster
	otherGroupLog base.LogLimiter // rate-limits the warning about listed processes of other groups
}

// New returns the Gate of a process that has no cluster yet.
func New(e self.Env, own self.Parts, probes probe.Parts, w *witness.Witness) *Gate {
	return &Gate{
		Env: e, identity: own.Identity, ttl: own.TTL, heldLocks: own.HeldLocks,
		prober: probes.Prober, rollCalls: probes.RollCalls, foreignPeers: probes.ForeignPeers, witness: w,
		grants: &grantsReport{host: e.Host, identity: own.Identity},
	}
}

// leadership holds the state of one call to Lead.
type leadership struct {
	*Gate
	term       *leader.Term
	connected  func() map[wire.UUID]bool
	rollCall   *probe.RollCall
	resolvedAt time.Time // when the last split-brain resolution started

	granting bool
	wait     rules.GraceState // progress of the grace period; unused once grants begin
	log      waitLog
}

// Lead runs roll calls for the duration of term. It decides when a new cluster, or one resuming
// from disk, may start granting locks. It also resolves split brain, tells the planner which
// processes are in the seed list, and keeps fencing tokens close to the clock. connected returns
// the instances that are connected to term.
func (gr *Gate) Lead(term *leader.Term, connected func() map[wire.UUID]bool) {
	ctx, end, ok := term.Context(gr.Ctx)
	defer end()
	if !ok {
		return
	}
	if !gr.awaitOpen(ctx, term) {
		return
	}
	defer gr.rollCalls.Discard()
	l := &leadership{Gate: gr, term: term, connected: connected}
	l.granting = !l.gather(rules.Roll{}, gr.witness.LastSeen()).MustWait()
	if l.granting {
		term.AllowSessions()
		// Give the members time to connect before the first roll call, so that it has fewer addresses to
		// dial.
		if base.Sleep(ctx, probe.CallEvery, nil) != nil {
			return
		}
	}
	// Invariant: the grace period only counts roll calls that started after the cluster formed, so
	// this roll call must begin after awaitOpen. If two clusters form at about the same time, the
	// later one is then sure to probe while the other exists. If earlier probes counted, each cluster
	// could miss the other.
	l.rollCall = gr.rollCalls.Begin()
	for !term.View().Dissolved() {
		pause, wake, err := l.round(ctx)
		if err != nil {
			return // the term is over
		}
		if base.Sleep(ctx, pause, wake) != nil {
			return
		}
	}
}

// awaitOpen blocks until the cluster has formed or ctx is done, and reports whether it has formed.
func (gr *Gate) awaitOpen(ctx context.Context, term *leader.Term) bool {
	for {
		changed := gr.Host.Changed()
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

// round probes the seed addresses for other clusters and acts on the results so far. It returns how
// long to pause before the next round, and a channel that ends the pause early.
func (l *leadership) round(ctx context.Context) (pause time.Duration, wake <-chan struct{}, err error) {
	roll := l.callRoll(ctx)
	l.resolveIfDue(ctx, roll.Others)
	if l.granting {
		if !roll.Fresh { // the planner is waiting to learn which servers are in the seed list
			wake = l.rollCall.Changed()
		}
		return probe.CallEvery, wake, l.followClock(ctx)
	}

	if l.term.View().InGracePeriod() {
		l.term.AllowSessions() // safe, because the FSM withholds grants during the grace period
		l.ttl.UpdateLongest()
	}
	record := l.witness.LastSeen()
	facts := l.gather(roll, record)
	var delay rules.GraceDecision
	l.wait, delay = l.wait.Next(facts)
	if delay.StartsOver {
		l.rollCall = l.rollCalls.Begin()
	}
	if delay.State != rules.Granting {
		clock := advice.Clock{Now: time.Now(), Wall: l.Config.Hooks.WallClock()}
		isBlocked := delay.Blocker != rules.NoBlocker || delay.State == rules.AwaitingRecord
		l.publish(advice.Delay(facts, delay, clock, l.witness.Failure()), delay.End, isBlocked)
		pause = base.PollInterval
		if delay.State == rules.AwaitingExpiry {
			pause = min(pause, delay.End.Sub(facts.Now))
		}
		return pause, l.rollCall.Changed(), nil
	}
	if wait := l.witness.PrepareFirstGrant(ctx, l.term, delay.Preparation, record); wait.Reason != nil {
		l.publish(advice.DelayByWitness(wait.Reason), time.Time{}, wait.IsBlocked)
		if wait.IsBlocked {
			return probe.CallEvery / 2, nil, nil
		}
		return base.PollInterval, nil, nil
	}
	l.granting = true
	return probe.CallEvery, l.rollCall.Changed(), l.beginGrants(ctx)
}

// resolveIfDue starts split-brain resolution with another cluster, at most once per CallEvery. The
// candidates are the processes that our own roll call found (the others argument) and those that
// our members recently reported.
func (l *leadership) resolveIfDue(ctx context.Context, others []rules.Entry) {
	if time.Since(l.resolvedAt) < probe.CallEvery {
		return
	}
	addrs := l.foreignPeers.AddrsSince(time.Now().Add(-resolveReportedFor))
	for _, e := range others {
		addrs = append(addrs, e.Addr)
	}
	if l.tryResolveWithOneOf(ctx, l.term, addrs) {
		l.resolvedAt = time.Now()
	}
}

// callRoll advances the roll call and returns its result. With a witness, the result is only used
// to detect split brain.
func (l *leadership) callRoll(ctx context.Context) rules.Roll {
	connected := l.connected()
	if l.term.View().Witnessed() {
		l.rollCalls.Discard()
		l.Membership.ClearListed(l.term)
		roll := l.rollCall.Collect(ctx, probe.Steady, connected)
		l.foreignPeers.NoteRoll(roll, connected)
		return roll
	}
	limit := probe.Urgent
	if l.granting {
		limit = probe.Steady
	}
	roll := l.rollCall.Call(ctx, limit, connected)
	l.reportListed(roll)
	l.foreignPeers.NoteRoll(roll, connected)
	if l.granting {
		l.warnOfOtherGroups(roll)
	}
	return roll
}

// warnOfOtherGroups reports the listed processes of other groups while they still do no harm, so
// that the operator doesn't first learn of them in an outage.
func (gr *Gate) warnOfOtherGroups(roll rules.Roll) {
	if addrs := roll.InOtherGroups(); len(addrs) > 0 && gr.otherGroupLog.Allow(time.Now()) {
		gr.Config.Logger.Warn("a listed process has a different Group, and would block a new cluster, as after a full restart: "+
			"if it belongs to this service, restore its Group; otherwise remove its address from Peers or Discover",
			"addr", advice.Names(addrs))
	}
}

// reportListed tells the membership planner which processes the roll call found at seed addresses,
// so that it can prefer them as voters.
func (l *leadership) reportListed(roll rules.Roll) {
	if !roll.Fresh {
		return
	}
	var servers []wire.UUID
	if roll.Listed {
		servers = append(servers, l.identity.ServerID())
	}
	for _, e := range roll.Entries {
		servers = append(servers, e.Server())
	}
	l.Membership.NoteListed(l.term, servers) // report now, without waiting for slow dials
	if !roll.IsPending() {
		// If the cluster is about to add the witness, other processes will find it through the record. A
		// leader outside the seed list then shouldn't give way to a listed process, whose own roll call
		// might never pass. It must give way if it can't write the record, though, or nobody would
		// grant. A failed read is no reason, because an outage affects the successor too.
		mustAddWitness := l.gather(roll, l.witness.LastSeen()).Preparation() == rules.AddWitness
		addsWitness := mustAddWitness && !l.witness.SwapsFail()
		l.Membership.NoteRollCallEnded(l.term, roll.Assumed || addsWitness)
	}
}

// gather collects the inputs for deciding whether this leader may start granting locks.
func (l *leadership) gather(roll rules.Roll, record record.ObservedRecord) rules.GraceInputs {
	now := time.Now()
	view := l.term.View()
	claim, isClaimed := l.witness.BootstrappedClaim(view.Cluster())
	someLack, _ := l.Membership.WithoutWitness()
	return rules.GraceInputs{
		Now: now, TermBegan: l.term.Began, Roll: roll,
		IsNew: view.InGracePeriod(), Resumes: l.term.Resumes, HasPredecessors: len(view.Predecessors()) > 0,
		OnLoopback:   l.Config.Loopback && l.Peers.Gossip.Advertised().Addr().IsLoopback(),
		IsKnownFirst: l.Config.Hooks.IsFirstCluster != nil && l.Config.Hooks.IsFirstCluster(),
		LongestTTL:   l.ttl.Longest(), HeldUntil: l.heldLocks.Elsewhere(),
		ShortLocksEnd: l.witness.ShortLocksEnd(l.term), IsRestoring: l.term.AwaitsReports(),
		HasWitness: l.witness.IsConfigured(), SomeLackWitness: someLack, Witnessed: view.Witnessed(),
		CleanStart: isClaimed && claim.Clean, NoSeeds: l.Config.NoSeeds,
		RecordInUse: !record.Vacant(), RecordIsOwn: record.OwningCluster() == view.Cluster(), RecordTTL: record.SessionTTL,
	}
}

// waitLog rate-limits the log messages about one grace period.
type waitLog struct {
	blockedSince time.Time // zero while nothing is blocking the first grant
	repeats      base.LogLimiter
	logged       bool
}

// publish stores the reason why the leader isn't granting locks, along with the expected end of the
// wait (zero if unknown), and logs the reason if the wait is a long one. The caller sets blocked if
// time alone won't end the wait.
func (l *leadership) publish(text string, end time.Time, blocked bool) {
	now := time.Now()
	log := &l.log
	text = strings.ToValidUTF8(text[:min(len(text), wire.MaxReason)], "")
	if was := l.term.Delay.Swap(&leader.Delay{Reason: text, End: end}); was == nil || !was.End.Equal(end) {
		l.Host.Notify()
	}
	switch {
	case !blocked:
		log.blockedSince = time.Time{}
		isWorthALine := end.Sub(now) > probe.CallEvery && now.Sub(l.wait.PassedSince) >= probe.CallEvery/2
		if !log.logged && isWorthALine {
			log.logged = true
			l.Config.Logger.Info("grace period: " + text)
		}
	case log.blockedSince.IsZero():
		log.blockedSince = now
	case now.Sub(log.blockedSince) >= logObstacleAfter:
		if log.repeats.Allow(now) {
			log.logged = true
			l.Config.Logger.Warn("grace period: " + text)
		}
	}
}

// beginGrants lets the cluster start granting locks. An error means that the term is over.
func (l *leadership) beginGrants(ctx context.Context) error {
	term := l.term
	// Invariant: fencing tokens are advanced before the first grant. They were already advanced at the
	// start of the term, but another cluster may have issued higher ones since, and a guard that saw
	// those would reject our holders and accept the old ones.
	if err := term.RaiseFences(ctx, 0); err != nil {
		return err
	}
	if term.View().InGracePeriod() {
		if _, err := term.Propose(ctx, raftfsm.EndGracePeriod{Term: term.Number}); err != nil {
			return err
		}
	}
	term.ForgetRestored()
	term.Delay.Store(nil)
	term.AllowSessions()
	l.Host.Notify()
	if l.log.logged {
		l.Config.Logger.Info("the grace period has ended: this cluster grants locks")
	}
	return nil
}

// followClock advances the fencing tokens if they have fallen too far behind the clock.
func (l *leadership) followClock(ctx context.Context) error {
	if !rules.FencesLag(l.term.View().Counters().LastFence, l.FenceClock.Now(), maxFenceLag) {
		return nil
	}
	return l.term.RaiseFences(ctx, 0)
}

// ConfirmGone handles wire.CallConfirmReform. It records an operator's confirmation that no process
// is running at the unaccounted-for addresses, so that they stop prolonging the grace period.
func (gr *Gate) ConfirmGone(term *leader.Term) error {
	roll := gr.rollCalls.Latest()
	switch {
	case !term.View().InGracePeriod() || roll.Passed():
		return advice.ErrNothingToRepair
	case roll.Blocker() == rules.OtherCluster:
		return advice.OtherClusterAnswers(roll)
	}
	gr.identity.SetReformConfirmed(true)
	return nil
}
