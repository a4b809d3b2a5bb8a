package grace

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/formation/advice"
	"github.com/godistlock/distlock/internal/formation/probe"
	"github.com/godistlock/distlock/internal/formation/self"
	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/transport/rpc"
	"github.com/godistlock/distlock/internal/wire"
)

// A member isn't ready while its new cluster is waiting for old locks to expire. Only the leader
// knows when that grace period is over, so each member long-polls it. This file implements both
// sides of the poll.

// Status reports whether a cluster has started granting locks.
type Status struct {
	Grants bool
	Reason string    // why it isn't granting yet, for operators; "" once it is
	End    time.Time // when it will start granting; zero if unknown
	// HasUnknownLocks means that it can't tell which keys are held or which jobs are paused, so it
	// waits for Reform.
	HasUnknownLocks bool
}

// grantsReport caches the leader's latest response to wire.CallGrace.
type grantsReport struct {
	host     self.Host
	identity *self.Identity

	last atomic.Pointer[clusterStatus] // nil until the first response
}

type clusterStatus struct {
	Status
	cluster wire.UUID
}

func (g *grantsReport) status() Status {
	if s := g.last.Load(); s != nil && s.cluster == g.identity.ClusterID() {
		return s.Status
	}
	return Status{Reason: advice.GraceUnknown}
}

// record stores s, unless it is a stale response from an earlier connection. A response is stale if
// it is about another cluster, or if we already know that the grace period is over.
func (g *grantsReport) record(s clusterStatus) {
	for {
		was := g.last.Load()
		isOver := was != nil && was.cluster == s.cluster && was.Grants
		if isOver || s.cluster != g.identity.ClusterID() {
			return
		}
		if g.last.CompareAndSwap(was, &s) {
			g.host.Notify()
			return
		}
	}
}

// Status reports whether this process's cluster grants locks, according to the leader's latest
// response. Host.Changed signals each update.
func (gr *Gate) Status() Status { return gr.grants.status() }

// Follow keeps Status up to date by polling the leader. It returns when the cluster starts granting
// locks, or when the given channel is closed because the session's link to the leader has ended.
func (gr *Gate) Follow(cluster wire.UUID, ended <-chan struct{}) {
	conn := gr.Peers.LeaderConn()
	for hold := false; gr.identity.ClusterID() == cluster && !gr.Status().Grants; {
		status, err := gr.askForStatus(conn, hold)
		if err == nil {
			gr.grants.record(clusterStatus{status, cluster})
		}
		hold = err == nil
		pause := base.PollInterval
		if hold { // no need to sleep: the leader blocks the next request until there is news
			pause = 0
		}
		select {
		case <-time.After(pause):
		case <-ended:
			return
		case <-gr.Ctx.Done():
			return
		}
	}
}

// askForStatus sends wire.CallGrace over conn, or to this process if it leads.
func (gr *Gate) askForStatus(conn *rpc.Conn, hold bool) (Status, error) {
	ctx, cancel := context.WithTimeout(gr.Ctx, probe.CallEvery+base.CallTimeout)
	defer cancel()
	if term := gr.Host.Term(); term != nil && term.IsReady() {
		return gr.awaitStatus(ctx, term, hold), nil
	}
	if conn == nil {
		return Status{}, errors.New("the leadership term has ended")
	}
	w := wire.NewWriter()
	w.Bool(hold)
	body, err := conn.Call(ctx, wire.CallGrace, w.Bytes())
	if err != nil {
		return Status{}, err
	}
	return DecodeStatus(body, time.Now())
}

// HandleGrace handles wire.CallGrace.
func (gr *Gate) HandleGrace(ctx context.Context, term *leader.Term, body []byte) ([]byte, error) {
	r := wire.NewReader(body)
	hold := r.Bool()
	if err := r.End(); err != nil {
		return nil, err
	}
	status := gr.awaitStatus(ctx, term, hold)
	return status.Encode(time.Now()), nil
}

// awaitStatus reports whether the leader is granting locks in the given term, and if not, why. For
// a long poll (hold is true), it first waits up to CallEvery for the status to change.
func (gr *Gate) awaitStatus(ctx context.Context, term *leader.Term, hold bool) Status {
	ctx, cancel := context.WithTimeout(ctx, probe.CallEvery)
	defer cancel()
	for first := gr.statusOf(term); ; {
		changed := gr.Host.Changed()
		status := gr.statusOf(term)
		isNews := status.Grants || !status.End.Equal(first.End) || status.HasUnknownLocks != first.HasUnknownLocks
		if !hold || isNews || ctx.Err() != nil {
			return status
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

func (gr *Gate) statusOf(term *leader.Term) Status {
	if !term.View().InGracePeriod() {
		return Status{Grants: true}
	}
	status := Status{Reason: term.GraceText(), HasUnknownLocks: gr.witness.UnknownLocks(term) != nil}
	if d := term.Delay.Load(); d != nil {
		status.End = d.End
	}
	return status
}

// Encode encodes s as the reply to wire.CallGrace. It encodes End as a duration from now, so that
// the two clocks don't have to agree.
func (s Status) Encode(now time.Time) []byte {
	w := wire.NewWriter()
	w.Array(4)
	w.String(s.Reason)
	w.Bool(!s.End.IsZero())
	wire.EncodeTTL(w, max(0, min(s.End.Sub(now), wire.MaxHeldFor)))
	w.Bool(s.HasUnknownLocks)
	return w.Bytes()
}

// DecodeStatus decodes the reply to wire.CallGrace, which arrived at the given time.
func DecodeStatus(body []byte, now time.Time) (Status, error) {
	r := wire.NewReader(body)
	f := r.Fields("delay", 4)
	s := Status{Reason: r.Text(wire.MaxReason)}
	s.Grants = s.Reason == "" // the encoding has no Grants flag; an empty Reason implies it
	if known, left := r.Bool(), wire.DecodeTTL(r); known {
		s.End = now.Add(left)
	}
	s.HasUnknownLocks = r.Bool()
	f.End()
	return s, r.End()
}
