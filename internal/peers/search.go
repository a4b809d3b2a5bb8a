package peers

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/wire"
)

// To find the leader, a process queries the most likely member. After a short delay it also queries
// the next one, so that a paused member doesn't stall the search. A member that isn't the leader
// replies with the leader's identity.
//
// A voter that doesn't know the next leader yet holds its reply until it does (see package node).
// Every process searches when a leader dies, and this saves them from polling the voters. They
// query the voters in ID order, which is also the order in which voters with equal logs campaign,
// so one handshake is usually enough.
const (
	// nextRetry is the initial delay before querying the next member. It doubles up to maxRetry.
	nextRetry = base.PollInterval
	// firstRetry is the initial backoff before a search restarts; see RetryPause.
	firstRetry = base.RoundTrip
	// maxRetry caps the delays that start at nextRetry and firstRetry, because callers are blocked in
	// the meantime. A search adds ±50% jitter.
	maxRetry = 400 * time.Millisecond
	// sameRetry is the backoff before re-querying a member that already responded. It doubles with
	// each call, up to maxDoublings times.
	sameRetry = base.PollInterval
	// leaderRetry is the backoff before re-querying the presumed leader while a call to it is still
	// pending. It is longer than sameRetry, because that call may yet succeed. It doubles up to
	// maxDoublings-1 times.
	leaderRetry = 300 * time.Millisecond
	// maxDoublings caps the backoffs that start at sameRetry and leaderRetry at 1.2 s, so that a
	// search finishes soon after an overload.
	maxDoublings = 3
	// replyTimeout bounds one call. It allows time for a voter to delay its reply during an election,
	// plus a few round trips to a distant or busy member.
	replyTimeout = 3 * time.Second
	// rediscoverAfter is how long a search runs before it makes gossip look for more members. An
	// election is faster than this, so by then the leader may be a member that gossip hasn't found.
	rediscoverAfter = time.Second

	// pausePerMember is multiplied by the cluster size and added to the delay between a search's
	// calls, so that the whole cluster makes about a thousand calls per second. Any more would take
	// CPU time that the leader needs to respond.
	pausePerMember = time.Millisecond

	// serveTimePerMember is the time a new leader needs for one member's handshake and first calls.
	serveTimePerMember = 4 * time.Millisecond

	// assumedClusterSize is the minimum cluster size that a process assumes until it first finds the
	// leader, since many processes may be starting at the same time.
	assumedClusterSize = 300
)

// askInterval returns the extra delay between parallel attempts. It grows with the cluster size and
// the local load. It uses Gossip.Size because a client's own member list is incomplete.
func (ps *Peers) askInterval() time.Duration {
	size := ps.Gossip.Size()
	if !ps.linkedOnce.Load() {
		size = max(size, assumedClusterSize)
	}
	return min(time.Duration(size)*pausePerMember, ps.cfg.SessionTTL/6) + min(ps.Backoff(), maxRetry)
}

// timeToServeAll estimates how long a new leader needs to serve the whole cluster. A search waits
// that long for a reply before trying elsewhere, because extra handshakes use CPU time and would
// only delay the reply.
func (ps *Peers) timeToServeAll() time.Duration {
	return min(time.Duration(ps.Gossip.Size())*serveTimePerMember, replyTimeout/2, ps.cfg.SessionTTL/6)
}

// firstPause returns how long a search waits to hear of a new leader before making its first call.
// Only clients in a large cluster wait, and only while the presumed leader is still the one they
// just lost.
//
// Calling right away would take CPU time that the voters need for the election. A dial to the old
// leader may not fail fast, because a killed process's port stays open until the kernel has closed
// all its connections.
func (ps *Peers) firstPause(presumed, lost wire.UUID) time.Duration {
	hasNoNews := !lost.IsZero() && presumed == lost && ps.openLink() == nil
	if !hasNoNews || !ps.Gossip.Partial() {
		return 0
	}
	return ps.timeToServeAll()/4 + base.Jitter(ps.timeToServeAll()/2)
}

// Connect searches for a remote leader and opens the session's link to it. The search continues if
// the accept callback rejects a leader. The result is nil if ctx is done, or if this process
// becomes the leader or changes clusters.
func (ps *Peers) Connect(ctx context.Context, sink wire.Sink, accept func(wire.LeaderReply) bool) wire.Link {
	k, ok := search(ctx, ps, ps.lastChance(sink), func(ctx context.Context, server wire.UUID) (*RemoteLink, wire.UUID) {
		return ps.linkTo(ctx, server, sink, accept)
	}, (*RemoteLink).Close)
	if !ok {
		return nil
	}
	ps.mu.Lock()
	ps.last, ps.lastTerm = k.server, k.term
	ps.mu.Unlock()
	ps.linked.Store(k)
	ps.host.Go(func() { ps.watchLink(k) }) // exits when the link closes
	if !k.via.IsZero() {
		ps.logger.Debug("the leader can't be reached directly; the connection goes through another member", "leader", k.name, "via", ps.NameOf(k.via))
		ps.host.Go(func() { ps.SeekDirect(k.server, k.done, k.finish) }) // exits when the link closes
	}
	return k
}

// search queries one member after another, using the ask callback, until it gets a non-nil result.
// When the callback has no result, it should return nil and the leader that the member reported.
// Any results after the first are passed to the drop callback.
//
// search returns false if ctx is done, or if this process becomes the leader or joins or leaves a
// cluster. The lastChance deadline may be zero; see hedgeDelay.
func search[T any](ctx context.Context, ps *Peers, lastChance time.Time, ask func(context.Context, wire.UUID) (*T, wire.UUID), drop func(*T)) (*T, bool) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	calls := searchCalls[T]{ps: ps, ask: ask, drop: drop, replies: make(chan searchReply[T]), gone: make(chan struct{}, 1)}
	began := time.Now()
	schedule := newSearchSchedule(ps, lastChance)
	next := time.NewTimer(ps.firstPause(schedule.known.leader, schedule.lost))
	defer next.Stop()
	for {
		changed := ps.host.Changed()
		now := ps.LeaderState()
		if now.Leads || now.Ready != schedule.known.Ready {
			return nil, false
		}
		if now != schedule.known {
			schedule.leaderChanged(now)
			next.Reset(0)
		}
		select {
		case <-next.C:
			server, wait := schedule.pick()
			if !server.IsZero() {
				calls.start(ctx, server, schedule.begin(server))
				wait = schedule.backOff()
			}
			next.Reset(wait)
			if time.Since(began) >= rediscoverAfter+max(ps.timeToServeAll(), ps.QueueDelay()) {
				ps.Gossip.Rediscover()
			}
		case reply := <-calls.replies:
			if reply.found != nil {
				return reply.found, true
			}
			schedule.end(reply.server, reply.leader)
			if reply.server == ps.currentHandover().next {
				ps.handover.Store(nil)
			}
			next.Reset(0)
		case <-calls.gone:
			next.Reset(0)
		case <-changed:
		case <-ctx.Done():
			return nil, false
		case <-ps.ctx.Done():
			return nil, false
		}
	}
}

// searchCalls runs the calls of one search, each in its own goroutine.
type searchCalls[T any] struct {
	ps      *Peers
	ask     func(context.Context, wire.UUID) (*T, wire.UUID)
	drop    func(*T)
	replies chan searchReply[T]
	gone    chan struct{} // cap 1; signalled when a pending call finds that its member is gone
}

// searchReply is the result of one call that a search made.
type searchReply[T any] struct {
	server wire.UUID
	leader wire.UUID // the leader that the server reported, or zero
	found  *T        // nil if the search must continue
}

// start calls server in the background. If ctx is done before the reply is received from c.replies,
// the result is dropped.
func (c *searchCalls[T]) start(ctx context.Context, server wire.UUID, a *attempt) {
	a.onGone = c.gone
	c.ps.host.Go(func() { // exits when ctx is done
		defer c.ps.trackAttempt(a)()
		callCtx, cancel := context.WithTimeout(withAttempt(ctx, a), max(replyTimeout, c.ps.queueTime())+c.ps.Backoff())
		defer cancel()
		found, leader := c.ask(callCtx, server)
		select {
		case c.replies <- searchReply[T]{server, leader, found}:
		case <-ctx.Done():
			if found != nil {
				c.drop(found)
			}
		}
	})
}

// linkTo returns a link to server if it is the leader. Otherwise it returns nil and the leader that
// server reports, if any.
func (ps *Peers) linkTo(ctx context.Context, server wire.UUID, sink wire.Sink, accept func(wire.LeaderReply) bool) (*RemoteLink, wire.UUID) {
	k := NewRemoteLink(sink, &ps.Fences)
	k.onHandover = ps.ExpectLeader
	k.onGrantEnd = ps.GrantEnds.GrantEnded
	conn, via, err := ps.reach(ctx, server, k, goneRelayAfter+ps.timeToServeAll())
	if err != nil {
		return nil, wire.UUID{}
	}
	k.server = server
	k.via = via
	k.Use(conn)
	ps.mu.Lock()
	call := wire.LeaderCall{LastLeader: ps.last, Term: ps.lastTerm}
	ps.mu.Unlock()
	call.Seen = ps.Fences.Latest()
	var reply wire.LeaderReply
	body, err := k.conn.Call(ctx, wire.CallLeader, call.Encode())
	if err == nil {
		reply, err = wire.DecodeLeaderReply(body)
	}
	switch {
	case err != nil:
		k.Close()
		return nil, wire.UUID{}
	case !reply.Leads:
		k.Close()
		ps.Remember(reply.Leader, reply.Addr)
		return nil, reply.Leader
	}
	if !accept(reply) {
		k.Close()
		return nil, wire.UUID{}
	}
	k.term = reply.Term
	k.name = ps.NameOf(server)
	k.from.Store(&wire.Leadership{Cluster: reply.Cluster, ID: reply.Leadership})
	return k, wire.UUID{}
}

// RetryPause returns the minimum backoff before the next round. WaitRetry waits up to twice as
// long.
func RetryPause(round int) time.Duration { return min(firstRetry<<min(round/8, 10), maxRetry) }

// WaitRetry waits until the LeaderState differs from the given one, or for a random time between
// the given pause and twice that. Other changes, which are frequent in a large cluster, don't end
// the wait. WaitRetry returns an error if ctx is done or the node has stopped.
func (ps *Peers) WaitRetry(ctx context.Context, was LeaderState, pause time.Duration) error {
	t := time.NewTimer(pause + base.Jitter(pause))
	defer t.Stop()
	for waiting := true; waiting; {
		changed := ps.host.Changed()
		if ps.LeaderState() != was {
			break
		}
		select {
		case <-changed:
		case <-ctx.Done():
			waiting = false
		case <-ps.ctx.Done():
			waiting = false
		case <-t.C:
			waiting = false
		}
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return ps.ctx.Err()
}

// RetryRead calls read, which queries the leader, until it succeeds, ctx is done or the node stops.
func RetryRead[T any](ctx context.Context, ps *Peers, read func() (T, error)) (none T, _ error) {
	if err := ctx.Err(); err != nil {
		return none, err
	}
	for round := 0; ; round++ {
		was := ps.LeaderState()
		v, err := read()
		if err == nil {
			return v, nil
		}
		if werr := ps.WaitRetry(ctx, was, RetryPause(round)); werr != nil {
			return none, fmt.Errorf("%w (%w; last: %w)", werr, base.ErrNoQuorum, err)
		}
	}
}

// watchLink terminates the link once a newer leader is known, because a paused leader wouldn't
// close it.
func (ps *Peers) watchLink(k *RemoteLink) {
	defer ps.linked.CompareAndSwap(k, nil)
	for {
		changed := ps.host.Changed()
		if leader, term := ps.KnownLeader(); !leader.IsZero() && leader != k.server && term > k.term {
			k.finish()
		}
		select {
		case <-k.done:
			return
		case <-ps.ctx.Done():
			return
		case <-changed:
		}
	}
}

// leaderCandidates returns the servers to query, most likely first: the known leader, the last
// leader that this process connected to, and then the other voters in ID order.
func (ps *Peers) leaderCandidates() []wire.UUID {
	leader, _ := ps.KnownLeader()
	cluster := ps.host.ClusterID()
	var voters []wire.UUID
	for _, m := range ps.Gossip.Members() {
		votes := m.Cluster == cluster && (m.Voter || m.Leader)
		if votes && m.State != gossip.Failed && m.State != gossip.Left {
			voters = append(voters, m.Server)
		}
	}
	ps.mu.Lock()
	defer ps.mu.Unlock()
	slices.SortFunc(voters, func(a, b wire.UUID) int { return bytes.Compare(a[:], b[:]) })
	if len(voters) == 0 { // gossip knows no voters right after a restart, so use the address book
		voters = slices.Collect(maps.Keys(ps.addrs.entries))
		rand.Shuffle(len(voters), func(i, j int) { voters[i], voters[j] = voters[j], voters[i] })
	}
	return append([]wire.UUID{leader, ps.last}, voters...)
}
