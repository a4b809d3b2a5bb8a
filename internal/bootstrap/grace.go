package bootstrap

import (
	"context"
	"strings"
	"sync/atomic"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/bootstrap/advice"
	"github.com/godistlock/distlock/internal/bootstrap/rules"
	"github.com/godistlock/distlock/internal/bootstrap/witness"
	"github.com/godistlock/distlock/internal/bootstrap/witnessio"
	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
)

// A new cluster does not know the locks of an earlier one, whose holders may still be working. So
// its leader grants nothing during a grace period: until it has found no other cluster at the
// listed addresses for so long that all old locks have expired.
//
// An address is listed if Peers or Discover gives it, and a roll call dials all of these. If it
// finds another cluster, the two leaders meet to decide which cluster ends; see meeting.go.
//
// This file is the leader's loop around rules/grace.go.

const (
	// maxFenceLag is how far the fences may be behind the leader's clock. With the interval of the
	// check, it stays below the minute that docs/guarantees.md promises.
	maxFenceLag = time.Minute - 5*callEvery
	// logObstacleAfter is how long an obstacle lasts before it is logged.
	logObstacleAfter = 2 * callEvery
	// meetReportedFor is how long a leader tries to meet a cluster after a report of it.
	meetReportedFor = 3 * callEvery
)

// Grace keeps a cluster from granting locks that another cluster may have granted.
type Grace struct {
	env
	identity     *Identity
	raft         *LocalRaft
	ttl          *TTL
	heldLocks    *HeldLocks
	prober       *Prober
	rollCalls    *RollCalls
	foreignPeers *ForeignPeers
	witness      *witnessio.Witness
	grants       *grantsReport

	meeting    atomic.Bool       // a call of meet is in progress
	meetingLog base.KeyedRepeats // by the other cluster
}

// leadership is the state of one call of Lead.
type leadership struct {
	*Grace
	term      *leader.Term
	connected func() map[wire.UUID]bool
	rollCall  *rollCall
	metAt     time.Time // when the last meeting began

	granting bool
	wait     rules.Wait // until granting is set
	log      waitLog
}

// Lead repeats roll calls for as long as term lasts. It ends the grace period of a new cluster and
// the wait of one that resumes from its disks. It also meets other clusters, tells the planner
// which processes are listed, and keeps the fences near the clock. connected returns the instances
// that have a connection to term.
func (gr *Grace) Lead(term *leader.Term, connected func() map[wire.UUID]bool) {
	ctx, end, ok := term.Context(gr.ctx)
	defer end()
	if !ok {
		return
	}
	if !gr.awaitOpen(ctx, term) {
		return
	}
	defer gr.rollCalls.discard()
	l := &leadership{Grace: gr, term: term, connected: connected}
	l.granting = !l.gather(rules.Roll{}, gr.witness.LastSeen()).MustWait()
	if l.granting {
		term.AllowSessions()
		if base.Sleep(ctx, callEvery, nil) != nil { // members connect meanwhile, and then need no dial
			return
		}
	}
	l.rollCall = gr.rollCalls.begin()
	for !term.View().Dissolved() {
		pause, wake, err := l.round(ctx)
		if err != nil {
			return // the term has ended
		}
		if base.Sleep(ctx, pause, wake) != nil {
			return
		}
	}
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

// round makes one roll call, and acts on it. The next round is due after pause, or at wake.
func (l *leadership) round(ctx context.Context) (pause time.Duration, wake <-chan struct{}, err error) {
	roll := l.callRoll(ctx)
	l.meetIfDue(ctx, roll.Others)
	if l.granting {
		if !roll.Fresh { // the planner waits to learn which servers are listed
			wake = l.rollCall.changed
		}
		return callEvery, wake, l.followClock(ctx)
	}

	if l.term.View().InGracePeriod() {
		l.term.AllowSessions() // the state machine of a new cluster withholds the grants itself
		l.ttl.updateLongest()
	}
	record := l.witness.LastSeen()
	facts := l.gather(roll, record)
	var delay rules.Delay
	l.wait, delay = l.wait.Next(facts)
	if delay.StartsOver {
		l.rollCall = l.rollCalls.begin()
	}
	if delay.State != rules.Granting {
		clock := advice.Clock{Now: time.Now(), Wall: l.cfg.Hooks.Now()}
		isBlocked := delay.Obstacle != rules.NoObstacle || delay.State == rules.AwaitingRecord
		l.publish(advice.Delay(facts, delay, clock, l.witness.Failure()), delay.End, isBlocked)
		pause = base.PollInterval
		if delay.State == rules.AwaitingExpiry {
			pause = min(pause, delay.End.Sub(facts.Now))
		}
		return pause, l.rollCall.changed, nil
	}
	if refusal := l.witness.PrepareFirstGrant(ctx, l.term, delay.Preparation, record); refusal != nil {
		l.publish(advice.DelayByWitness(refusal), time.Time{}, true)
		return callEvery / 2, nil, nil
	}
	l.granting = true
	return callEvery, l.rollCall.changed, l.beginGrants(ctx)
}

// meetIfDue begins to meet the cluster of one of others, or one that a member has reported.
func (l *leadership) meetIfDue(ctx context.Context, others []rules.Entry) {
	if time.Since(l.metAt) < callEvery {
		return
	}
	addrs := l.foreignPeers.addrsSince(time.Now().Add(-meetReportedFor))
	for _, e := range others {
		addrs = append(addrs, e.Addr)
	}
	if l.tryMeetOneOf(ctx, l.term, addrs) {
		l.metAt = time.Now()
	}
}

// callRoll returns the latest roll call. With a witness it serves only to meet other clusters.
func (l *leadership) callRoll(ctx context.Context) rules.Roll {
	connected := l.connected()
	if l.term.View().Witnessed() {
		l.rollCalls.discard()
		l.membership.ClearListed(l.term)
		roll := l.rollCall.collect(ctx, steady, connected)
		l.foreignPeers.noteRoll(roll, connected)
		return roll
	}
	limit := hurried
	if l.granting {
		limit = steady
	}
	roll := l.rollCall.call(ctx, limit, connected)
	l.noteListed(roll)
	l.foreignPeers.noteRoll(roll, connected)
	return roll
}

// noteListed tells the planner which processes roll has found at listed addresses.
func (l *leadership) noteListed(roll rules.Roll) {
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
	l.membership.NoteListed(l.term, servers) // at once, because a dead address takes seconds
	if !roll.IsPending() {
		l.membership.NoteRollCallEnded(l.term, roll.Assumed)
	}
}

// gather collects the facts about a leader that grants no locks yet.
func (l *leadership) gather(roll rules.Roll, record witness.Seen) rules.Leader {
	now := time.Now()
	view := l.term.View()
	claim, isClaimed := l.witness.BootstrappedClaim(view.Cluster())
	someLack, _ := l.membership.WithoutWitness()
	return rules.Leader{
		Now: now, TermBegan: l.term.Began, Roll: roll,
		IsNew: view.InGracePeriod(), Resumes: l.term.Resumes, HasPredecessors: len(view.Predecessors()) > 0,
		OnLoopback: l.cfg.Loopback && l.peers.Gossip.Advertised().Addr().IsLoopback(),
		LongestTTL: l.ttl.longest(), HeldUntil: l.heldLocks.elsewhere(),
		HasWitness: l.witness.IsConfigured(), SomeLackWitness: someLack, Witnessed: view.Witnessed(),
		CleanStart: isClaimed && claim.Clean, Alone: l.cfg.Alone,
		RecordInUse: !record.Vacant(), RecordIsOwn: record.OwningCluster() == view.Cluster(), RecordTTL: record.SessionTTL,
	}
}

// waitLog limits the log lines about one wait.
type waitLog struct {
	blockedSince time.Time // zero while there is no obstacle
	repeats      base.Repeats
	logged       bool
}

// publish sets the Delay of the term, and logs a wait that lasts. end is zero if it is not known.
// blocked says that the wait does not end by itself.
func (l *leadership) publish(text string, end time.Time, blocked bool) {
	now := time.Now()
	log := &l.log
	text = strings.ToValidUTF8(text[:min(len(text), wire.MaxReason)], "")
	if was := l.term.Delay.Swap(&leader.Delay{Reason: text, End: end}); was == nil || !was.End.Equal(end) {
		l.host.Notify()
	}
	switch {
	case !blocked:
		log.blockedSince = time.Time{}
		isWorthALine := end.Sub(now) > callEvery && now.Sub(l.wait.PassedSince) >= callEvery/2
		if !log.logged && isWorthALine {
			log.logged = true
			l.cfg.Logger.Info("grace period: " + text)
		}
	case log.blockedSince.IsZero():
		log.blockedSince = now
	case now.Sub(log.blockedSince) >= logObstacleAfter:
		if log.repeats.Due(now) {
			log.logged = true
			l.cfg.Logger.Warn("grace period: " + text)
		}
	}
}

// beginGrants ends the wait. An error means that the term has ended.
func (l *leadership) beginGrants(ctx context.Context) error {
	term := l.term
	// The fences rise again, because another cluster may have granted locks since the term began.
	if err := term.RaiseFences(ctx, 0); err != nil {
		return err
	}
	if term.View().InGracePeriod() {
		if _, err := term.Propose(ctx, raftfsm.EndGracePeriod{Term: term.Number}); err != nil {
			return err
		}
	}
	term.Delay.Store(nil)
	term.AllowSessions()
	l.host.Notify()
	if l.log.logged {
		l.cfg.Logger.Info("the grace period has ended: this cluster grants locks")
	}
	return nil
}

// followClock raises the fences if they are too far behind the clock.
func (l *leadership) followClock(ctx context.Context) error {
	if !rules.FencesLag(l.term.View().Counters().LastFence, l.fenceClock.Now(), maxFenceLag) {
		return nil
	}
	return l.term.RaiseFences(ctx, 0)
}

// ConfirmGone answers wire.CallConfirmReform: an operator confirms that the unaccounted
// addresses, which keep the grace period from ending, have no running process.
func (gr *Grace) ConfirmGone(term *leader.Term) error {
	roll := gr.rollCalls.Latest()
	switch {
	case !term.View().InGracePeriod() || roll.Passed():
		return errNothingToRepair
	case roll.Obstacle() == rules.OtherCluster:
		return advice.OtherClusterAnswers(roll)
	}
	gr.identity.setReformConfirmed(true)
	return nil
}
