package witness

import (
	"cmp"
	"context"
	"sync/atomic"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/formation/witness/record"
	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/raftfsm"
)

const (
	// heartbeatAttempts is how many compare-and-swaps one heartbeat may try. It allows one retry,
	// because the first fails if another process has written the record to announce a takeover or to
	// mark a server as gone.
	heartbeatAttempts = 2
	// maxHeartbeatWait limits how long a caller waits for a heartbeat that it requested. It allows for
	// two calls to a slow witness.
	maxHeartbeatWait = 10 * time.Second
)

// clusterOf extracts the cluster state that package record needs from view.
func clusterOf(view *raftfsm.View) record.Cluster {
	n := view.Counters()
	return record.Cluster{
		ID: view.Cluster(), Open: view.Open(), Ended: view.Dissolved(), Witnessed: view.Witnessed(), InGracePeriod: view.InGracePeriod(),
		Durable: view.Durable(), LastFence: n.LastFence, Sessions: n.Sessions,
	}
}

// leaderLoop decides when a leader writes the record. A leader may only serve requests while it
// holds the witness lease, so the loop renews that lease with periodic heartbeats, and shares it
// with the members. It also makes the cluster start or stop using the witness (adding.go).
type leaderLoop struct {
	env
	state        *state
	observer     *observer
	lease        *Lease
	record       *recordClient
	heartbeats   *heartbeatState
	writer       *heartbeatWriter
	jobs         *jobFeed
	lockStore    *lockStore
	descriptions *descriptions
}

// Lead keeps renewing the witness lease during a leadership term, even before that term is ready to
// serve requests. It returns when the term is over. It needs its own goroutine, so that a slow disk
// can't delay a heartbeat.
func (l *leaderLoop) Lead(term *leader.Term) {
	ctx, end, ok := term.Context(l.ctx)
	defer end()
	if !ok {
		return
	}
	if err := term.Barrier(ctx); err != nil {
		return
	}
	if !l.IsConfigured() {
		l.leadWithoutWitness(ctx, term)
		return
	}
	l.state.invalidateSeen() // another leader may have written since our last read
	defer l.jobs.forget(term)
	keeper := l.lockStore.KeeperOf(term)
	defer l.lockStore.forget(keeper)
	term.Go(func() { keeper.Run(ctx) })              // exits when ctx is done
	term.Go(func() { l.jobs.writePages(ctx, term) }) // exits when ctx is done
	var handingOver atomic.Bool
	var clashLog base.LogLimiter
	for warned := false; ; {
		began := time.Now()
		err := l.record.withCallLock(ctx, func() error { return l.leadOnce(ctx, term, &clashLog) })
		term.CheckLease()
		l.descriptions.dropOld()
		l.state.warnIfUnused(l.observer.Facts())
		c := clusterOf(term.View())
		failure := l.state.Failure()
		next := record.Round{
			Cluster: c, Timeout: cmp.Or(l.heartbeats.timeout(), l.cfg.WitnessTimeout), Took: time.Since(began),
			Failed: err != nil, WitnessFails: failure != nil, LeaseLeft: l.lease.Left(c.ID),
		}.Next()
		if next.Stalled && !warned && !term.HasEnded() {
			warned = true
			l.cfg.Logger.Warn("the cluster pauses until its leader reaches the witness: "+
				"no locks are granted, and held locks will be lost if this persists; fix the witness, and the cluster resumes automatically; "+
				"do not restore its record, because that risks split brain",
				"error", failure)
		}
		if next.HandOver && !handingOver.Load() {
			handingOver.Store(true)
			l.node.Go(func() { // exits when the term is over or its calls time out
				defer handingOver.Store(false)
				l.membership.HandOverToWitness(ctx, term, func() bool { return l.state.Failure() != nil })
			})
		}
		if l.awaitNextRound(ctx, began, next.Pause) != nil {
			return
		}
	}
}

// awaitNextRound sleeps for the given pause, or until an early heartbeat is requested. The caller
// also passes the start time of the previous heartbeat, which is used to rate-limit such requests.
// It returns an error if ctx is done.
func (l *leaderLoop) awaitNextRound(ctx context.Context, began time.Time, pause time.Duration) error {
	end := time.Now().Add(pause)
	select {
	case <-time.After(pause):
	case <-l.heartbeats.urgent:
	case <-l.heartbeats.requested:
		return base.Sleep(ctx, min(time.Until(end), time.Until(began.Add(record.MinRequestedInterval))), l.heartbeats.urgent)
	case <-ctx.Done():
	}
	return ctx.Err()
}

// NameServers blocks until the record lists all of term's servers, including the one that the
// leader is about to add.
//
// Invariant: a server is listed in an acknowledged heartbeat before it is added to Raft. Otherwise
// another process could prove all listed servers dead and take over early, while the unlisted one
// goes on leading. A heartbeat that started before this call doesn't count, because its server list
// may predate the decision to add the new server. See tests/model/names.pml.
func (l *leaderLoop) NameServers(ctx context.Context, term *leader.Term) error {
	if !term.View().Witnessed() {
		return nil
	}
	return l.heartbeats.await(ctx, term, l.heartbeats.urgent)
}

// TriggerHeartbeat makes a leader write its next heartbeat without delay, because its servers have
// changed. A stale entry in the record could keep a candidate from proving that all servers are
// gone.
func (l *leaderLoop) TriggerHeartbeat() { base.Wake(l.heartbeats.urgent) }

// leadOnce runs one iteration of the leader's heartbeat loop.
func (l *leaderLoop) leadOnce(ctx context.Context, term *leader.Term, clashLog *base.LogLimiter) error {
	switch clusterOf(term.View()).NextAction() {
	case record.NoAction:
		return nil
	case record.Add:
		if added, err := l.addIfReady(ctx, term, clashLog); !added {
			return err
		}
	}
	return l.writer.write(ctx, term)
}

// confirmedCluster commits a Raft barrier to confirm that term is still leading, and returns the
// cluster's state. A leader calls it between reading and writing the record, so that a deposed
// leader can't overwrite the next leader's heartbeat.
func confirmedCluster(ctx context.Context, term *leader.Term) (record.Cluster, error) {
	err := term.Barrier(ctx)
	return clusterOf(term.View()), err
}

// HandleLease handles wire.CallLease.
func (l *leaderLoop) HandleLease(ctx context.Context, term *leader.Term, body []byte) ([]byte, error) {
	wantsBeat, caller, err := decodeLeaseRequest(body)
	if err != nil {
		return nil, err
	}
	if l.IsConfigured() {
		l.descriptions.add(caller)
	}
	if l.state.LastSeen().Lacks(caller) {
		base.Wake(l.heartbeats.requested)
	}
	c := clusterOf(term.View())
	report := record.Report{Witnessed: c.Witnessed}
	if wantsBeat && c.Witnessed {
		report.HeartbeatAcked = l.heartbeats.await(ctx, term, l.heartbeats.requested) == nil
	}
	f, failure := l.observer.gatherOwn()
	report.Lease = l.lease.Remaining(c.ID)
	report.Error = textOf(failure)
	report.Timeout = f.Timeout()
	report.Takeovers = f.Seen.Takeovers
	report.LastSuccess = f.Seen.At
	return encodeReport(report, f.Now), nil
}
