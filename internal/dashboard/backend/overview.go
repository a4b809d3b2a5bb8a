package backend

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/dashboard/diagnose"
	"github.com/godistlock/distlock/internal/formation/advice"
	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/peers"
	"github.com/godistlock/distlock/internal/wire"
)

// cacheFor is how long an overview is cached. Caching makes the cost independent of the number of
// open pages, and the delay is too short for a person to notice.
const cacheFor = time.Second

// An HTTP handler must respond within a second, including the time to encode the response.
const (
	// overviewTimeout is how long a process waits for the leader before falling back on local data. It
	// must be longer than probeTimeout.
	overviewTimeout = 700 * time.Millisecond
	// actionTimeout bounds every dashboard request other than an overview: listings and operator
	// actions.
	actionTimeout = 900 * time.Millisecond
)

// Overview describes the cluster. It blocks for at most 700 ms. Callers share the result and must
// not modify it. The result has no data if the node has stopped, or if ctx is done while waiting
// for another caller's request.
func (b *Backend) Overview(ctx context.Context) diagnose.Overview {
	o, err := b.served.get(ctx, func() (diagnose.Overview, error) {
		awaitForeign := b.probeForeignMembers(b.ctx, probeTimeout)
		v := b.facts()
		v.Conflicts = slices.Compact(slices.Sorted(slices.Values(append(v.Conflicts, awaitForeign()...))))
		o := b.diagnose(v)
		b.shown.Store(&o)
		return o, nil
	})
	if err != nil || b.ctx.Err() != nil {
		return b.diagnose(diagnose.Facts{Overview: diagnose.Overview{At: b.cfg.Hooks.WallClock()}})
	}
	return o
}

// Severity returns the cluster's health as the leader of term sees it: 0 is green, 1 is amber and 2
// is red. It doesn't contact other processes, so it can't detect a second cluster, nor the
// certificate warnings and failed dials that only followers know about.
func (b *Backend) Severity(term *leader.Term) int {
	// get can't fail here, because its context is never cancelled and compute returns no error.
	severity, _ := b.severityCache.get(context.WithoutCancel(b.ctx), func() (int, error) {
		v, _ := b.termFacts(term, 0, b.members())
		return b.diagnose(v).Verdict.Level.Severity(), nil
	})
	return severity
}

// facts returns the leader's facts, falling back on local ones. It takes no context, because
// several callers may be waiting for the result.
func (b *Backend) facts() diagnose.Facts {
	ctx, cancel := context.WithTimeout(b.ctx, overviewTimeout)
	defer cancel()
	lost := b.leaderLost()
	leaderless := !lost.IsZero() && time.Since(lost) >= diagnose.NoLeaderAfter
	if ctx.Err() != nil || !b.formation.isFormed() || leaderless {
		return b.localFacts(b.probeOutage(ctx))
	}
	// If the leader is slow to respond, start probing the voters while we wait. We'll need the probe
	// results if the call to the leader times out, and by then there would be no time left to probe.
	var probed advice.Outage
	var probe base.WaitGroup
	failed := make(chan struct{})
	b.cfg.Spawner.GoIn(&probe, func() { // exits when ctx is done
		select {
		case <-ctx.Done():
			return
		case <-failed:
		case <-time.After(overviewTimeout - probeTimeout):
		}
		probed = b.probeOutage(ctx)
	})
	cluster := b.formation.Identity.ClusterID()
	v, err := callLeader[diagnose.Facts](ctx, b, wire.CallOverview, nil)
	if err == nil {
		cancel()
		probe.Wait()
		b.lastFromLeader = v.Overview
		b.succession.noteJobs(cluster, v.Jobs)
		return v
	}
	close(failed)
	probe.Wait()
	return b.localFacts(probed)
}

// diagnose adds the serving process's own facts to v, and computes the findings.
func (b *Backend) diagnose(v diagnose.Facts) diagnose.Overview {
	v.At = v.At.Local()
	v.From = b.cfg.Name
	v.Group = b.cfg.Group
	v.Stopped = b.ctx.Err() != nil
	v.NoSession = !b.host.HasSession()
	v.Started = v.At.Add(-time.Since(b.started)) // v.At may come from the leader's clock
	if err := b.host.Failure(); err != nil {
		v.Failure = err.Error()
	}
	v.SessionTTL = cmp.Or(v.SessionTTL, b.formation.clusterTTL().Seconds())
	b.addRejected(&v)
	b.ownFacts().addProblemsTo(&v)
	v.Waiting = notNull(v.Waiting)
	v.Jobs = notNull(v.Jobs)
	v.Events = notNull(mergeNotes(v.Events, b.ownNotes.list()))
	v.Members = slices.Clone(v.Members) // b.lastFromLeader shares them
	b.addFormerVoters(&v)
	b.countAsRunning(&v)
	v.Members = notNull(v.Members)
	h := &v.History
	h.Step = int(step / time.Second)
	h.Grants = notNull(h.Grants)
	h.Waiters = notNull(h.Waiters)
	h.GaveUp = notNull(h.GaveUp)
	return diagnose.Diagnose(v)
}

// countAsRunning keeps v from calling a process missing that this one knows to be running: itself,
// if the leader has been unable to reach it, and those that have answered from another cluster, as
// a survivor does just after a takeover.
func (b *Backend) countAsRunning(v *diagnose.Facts) {
	runs := func(name string) bool { return v.Proven && name == b.cfg.Name || slices.Contains(v.Conflicts, name) }
	v.FormerVoters = slices.DeleteFunc(v.FormerVoters, runs)
	doubtFailures(v, runs)
}

// onWall converts t from the system clock to the Hooks.Wall clock, preserving its age. Locks and
// jobs are timestamped with Hooks.Wall, so the dashboard uses it for all times.
func (b *Backend) onWall(t time.Time) time.Time {
	if wall := b.cfg.Hooks.Wall; wall != nil && !t.IsZero() {
		return wall().Add(time.Until(t))
	}
	return t
}

// moveToWall converts the timestamps in v from this process's system clock to the Hooks.Wall clock.
// It skips event times, which already use Hooks.Wall.
func (b *Backend) moveToWall(v *diagnose.Facts) {
	times := []*time.Time{&v.At, &v.Leader.Since, &v.LeaderLost, &v.LocksEnd, &v.GraceEnd, &v.VotersSince, &v.Witness.LastSuccess}
	times = append(times, &v.Witness.TakeoverAt)
	for i := range v.Members {
		times = append(times, &v.Members[i].Since)
	}
	for i := range v.Missing {
		times = append(times, &v.Missing[i].Since, &v.Missing[i].ReplacedAt)
	}
	for _, t := range times {
		*t = b.onWall(*t)
	}
}

// notNull makes an empty list appear as [] in JSON.
func notNull[T any](list []T) []T {
	if list == nil {
		return []T{}
	}
	return list
}

// leaderLost returns when this process lost its leader, or zero if it has one. If the cluster uses
// a witness, the leader also counts as lost while this process knows of no valid witness lease,
// which a leader needs to grant locks.
func (b *Backend) leaderLost() time.Time {
	if b.formation.isFormed() && !b.formation.lacksWitnessLease() && !b.peers.ConnectedLeader().IsZero() {
		return time.Time{}
	}
	return b.formation.leaderLostAt()
}

// HandleCall serves wire.CallOverview, wire.CallKeys and wire.CallLogWrite.
func (b *Backend) HandleCall(ctx context.Context, kind uint8, body []byte) ([]byte, error) {
	b.Calls.Add(1)
	if kind == wire.CallLogWrite {
		return json.Marshal(b.ownFacts())
	}
	term := b.host.AwaitTerm(ctx)
	switch {
	case term == nil:
		return nil, leader.ErrNotLeader
	case kind == wire.CallKeys:
		return b.handleKeys(ctx, term, body)
	}
	return b.built.get(ctx, func() ([]byte, error) {
		// Read the commit index before issuing the barrier. The barrier commits a new entry and returns
		// before all followers have it, so measuring their lag against that entry would make them appear
		// to be behind.
		committed := term.Replica.Raft.CommitIndex()
		if err := term.Barrier(ctx); err != nil {
			return nil, err
		}
		b.Builds.Add(1)
		return json.Marshal(b.leaderFacts(ctx, term, committed))
	})
}

// callLeader sends an RPC to the leader and decodes the response. It retries until ctx is done.
func callLeader[T any](ctx context.Context, b *Backend, kind uint8, body []byte) (T, error) {
	// A page of keys can be large, and would delay session renewals.
	return callLeaderOver[T](ctx, b, kind == wire.CallOverview, kind, body)
}

// callLeaderOver is like callLeader. If the response is short, it saves a dial by using the
// session's connection.
func callLeaderOver[T any](ctx context.Context, b *Backend, isShort bool, kind uint8, body []byte) (none T, _ error) {
	reply, err := peers.RetryRead(ctx, b.peers, func() ([]byte, error) {
		if conn := b.peers.LeaderConn(); conn != nil && isShort {
			return conn.Call(ctx, kind, body)
		}
		return b.host.AskLeader(ctx, kind, body)
	})
	switch {
	case err != nil && b.ctx.Err() != nil:
		return none, base.ErrClosed
	case err != nil:
		return none, explainRead(err)
	}
	return decode[T](reply)
}
