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

// To find the leader, a process asks the likeliest member. It soon asks the next member in
// parallel, so that a paused member causes no delay. A member that is not the leader names the
// leader.
//
// A voter that does not know the next leader delays its reply until it does (see package node). All
// processes search when a leader dies, and with that delay they need not poll the voters. They
// ask the voters in the order of their IDs. Voters with equal logs campaign in that order, so one
// handshake is usually enough.
const (
	// nextRetry is the first pause before the next member is asked. It doubles up to maxRetry.
	nextRetry = base.PollInterval
	// firstRetry is the first pause before a search begins again; see RetryPause.
	firstRetry = base.RoundTrip
	// maxRetry caps the pauses, because callers wait meanwhile. A search adds a jitter of half of the
	// pause.
	maxRetry = 400 * time.Millisecond
	// sameRetry is the pause before a member that has answered is asked again. It doubles with each
	// call, maxDoublings times.
	sameRetry = base.PollInterval
	// leaderRetry is the pause before the presumed leader is asked again while a call to it is
	// pending. It is longer than sameRetry, because that call may still succeed, and doubles once
	// less.
	leaderRetry = 300 * time.Millisecond
	// maxDoublings keeps both pauses within 1.2 s, so that a search ends soon after an overload.
	maxDoublings = 3
	// answerTimeout bounds one call. It covers a delayed reply, and some round trips to a distant or
	// busy member.
	answerTimeout = 3 * time.Second
	// rediscoverAfter is when a search makes gossip look for more members. An election takes less
	// time, so the leader may be a member that gossip has not found.
	rediscoverAfter = time.Second

	// pausePerMember is added to the pauses once per member, so that the whole cluster makes about a
	// thousand calls per second. More would take the processor time that the leader needs to answer.
	pausePerMember = time.Millisecond

	// serveTimePerMember covers the handshake and the first calls of one member at a new leader.
	serveTimePerMember = 4 * time.Millisecond

	// assumedClusterSize is the least cluster size that a process assumes until it first finds the
	// leader. Many processes may start at the same time.
	assumedClusterSize = 300
)

// askInterval returns the extra pause between parallel attempts. It grows with the size of the
// cluster and with the local load. A client's own member list is too short to be the measure.
func (ps *Peers) askInterval() time.Duration {
	size := ps.Gossip.Size()
	if !ps.linkedOnce.Load() {
		size = max(size, assumedClusterSize)
	}
	return min(time.Duration(size)*pausePerMember, ps.cfg.SessionTTL/6) + min(ps.Backoff(), maxRetry)
}

// timeToServeAll returns how long a new leader may need to serve the whole cluster. A search waits
// that long, because each further handshake would take processor time from the answer.
func (ps *Peers) timeToServeAll() time.Duration {
	return min(time.Duration(ps.Gossip.Size())*serveTimePerMember, answerTimeout/2, ps.cfg.SessionTTL/6)
}

// firstPause returns how long a search waits for news before its first call. Only a client of a
// large fleet waits, and only if it still presumes the leader that it has lost. The voters need the
// processor for the election first, and the port of a killed leader stays open until the kernel has
// closed all its connections.
func (ps *Peers) firstPause(presumed, lost wire.UUID) time.Duration {
	hasNoNews := !lost.IsZero() && presumed == lost && ps.openLink() == nil
	if !hasNoNews || !ps.Gossip.Partial() {
		return 0
	}
	return ps.timeToServeAll()/4 + base.Jitter(ps.timeToServeAll()/2)
}

// Connect searches for a remote leader and opens the session's link to it. accept may reject the
// leader. The result is nil if ctx ends, this process becomes the leader, or it changes its
// cluster.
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
	ps.host.Go(func() { ps.watchLink(k) }) // ends with the link
	if !k.via.IsZero() {
		ps.logger.Debug("the leader can't be reached directly; the connection goes through another member", "leader", k.name, "via", ps.NameOf(k.via))
		ps.host.Go(func() { ps.SeekDirect(k.server, k.done, k.finish) }) // ends with the link
	}
	return k
}

// search calls ask for one member after the other until it gets a result. Without a result, ask
// returns nil and the leader that the member names. Results after the first go to drop. search
// returns false when ctx ends, when this process becomes the leader, or when it joins or leaves a
// cluster. lastChance may be zero; see patience.
func search[T any](ctx context.Context, ps *Peers, lastChance time.Time, ask func(context.Context, wire.UUID) (*T, wire.UUID), drop func(*T)) (*T, bool) {
	type answer struct {
		server, leader wire.UUID
		found          *T
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	answers := make(chan answer)
	gone := make(chan struct{}, 1)
	asked := map[wire.UUID]*leaderProbe{}
	start := func(server wire.UUID, a *attempt) {
		a.onGone = gone
		ps.host.Go(func() { // ends with ctx
			defer ps.trackAttempt(a)()
			one, end := context.WithTimeout(withAttempt(ctx, a), max(answerTimeout, ps.queueTime())+ps.Backoff())
			defer end()
			found, leader := ask(one, server)
			select {
			case answers <- answer{server, leader, found}:
			case <-ctx.Done():
				if found != nil {
					drop(found)
				}
			}
		})
	}
	began := time.Now()
	was := ps.LeaderState()
	pause := nextRetry + ps.askInterval()
	ps.mu.Lock()
	lost := ps.last // if it is silent, it is probably paused or gone
	ps.mu.Unlock()
	named := ps.currentHandover().next // the leader that a member has named

	if lost == named { // this process has led since that link, and hands the lead back
		lost = wire.UUID{}
	}
	// askNext asks the likeliest member that is due. It returns the time until its next call.
	askNext := func() time.Duration {
		waitUntil := ps.currentHandover().waitEnds(lastChance)
		for server, q := range asked {
			if until := q.began.Add(ps.patience(q, lastChance)); q.pending > 0 && server != lost && until.After(waitUntil) {
				waitUntil = until
			}
		}
		wait := max(sameRetry, time.Until(waitUntil)) // an answer or news of a leader ends it early
		var best wire.UUID
		for _, server := range append([]wire.UUID{named}, ps.leaderCandidates()...) {
			if server.IsZero() || server == ps.host.ServerID() {
				continue
			}
			if asked[server] == nil {
				asked[server] = &leaderProbe{}
			}
			q := asked[server]
			due := time.Until(q.again)
			if q.isQueued() {
				due = max(due, ps.queueTime()+ps.Backoff()-time.Since(q.began))
			}
			// A newly presumed leader is asked at once. All other calls wait for the pending ones.
			presumedLeader := server == named || server == was.leader
			askAtOnce := presumedLeader && server != lost && q.pending == 0
			if !askAtOnce {
				due = max(due, time.Until(waitUntil))
			}
			switch {
			case due > 0:
				wait = min(wait, due)
			case best.IsZero(), q.pending == 0 && asked[best].pending > 0: // silent members come last
				best = server
			}
		}
		if !best.IsZero() {
			asked[best].begin(best == named || best == was.leader)
			asked[best].last.named.Store(best == named)
			start(best, asked[best].last)
			wait = pause/2 + base.Jitter(pause)
			pause = min(2*pause, maxRetry+ps.askInterval())
		}
		return wait
	}
	next := time.NewTimer(ps.firstPause(was.leader, lost))
	defer next.Stop()
	for {
		changed := ps.host.Changed()
		now := ps.LeaderState()
		if now.Leads || now.Ready != was.Ready {
			return nil, false
		}
		if now != was {
			if q := asked[now.leader]; q != nil {
				q.elected()
			}
			was = now
			pause = nextRetry + ps.askInterval()
			next.Reset(0)
		}
		select {
		case <-next.C:
			next.Reset(askNext())
			if time.Since(began) >= rediscoverAfter+max(ps.timeToServeAll(), ps.QueueDelay()) {
				ps.Gossip.Rediscover()
			}
		case a := <-answers:
			if a.found != nil {
				return a.found, true
			}
			asked[a.server].end()
			if a.server == ps.currentHandover().next {
				ps.handover.Store(nil)
			}
			if !a.leader.IsZero() {
				named = a.leader
			}
			if q := asked[named]; q != nil && q.pending > 0 {
				q.last.named.Store(true)
			}
			next.Reset(0)
		case <-gone:
			next.Reset(0)
		case <-changed:
		case <-ctx.Done():
			return nil, false
		case <-ps.ctx.Done():
			return nil, false
		}
	}
}

// leaderProbe tracks the calls of one search to one member.
type leaderProbe struct {
	times, pending int       // all calls, and unanswered calls
	began          time.Time // when the last call began
	again          time.Time // when the member may be asked again
	last           *attempt  // nil before the first call
}

// isQueued reports whether the last call waits for its turn at the member.
func (q *leaderProbe) isQueued() bool { return q.pending > 0 && q.last.accepted.Load() }

// patience returns how long the last call of q keeps a search from asking other members. A wait
// in a queue ends at lastChance, when another member could just save the session, because this one
// may be paused.
func (ps *Peers) patience(q *leaderProbe, lastChance time.Time) time.Duration {
	switch {
	case q.isQueued() && q.began.Before(lastChance):
		return min(ps.queueTime(), lastChance.Sub(q.began))
	case q.isQueued():
		return ps.queueTime()
	case q.pending > 0 && q.last.gone.Load(): // gossip may list many such voters after an update
		return 0
	}
	return ps.timeToServeAll()
}

// begin records a call. leader says that the member is the presumed leader.
func (q *leaderProbe) begin(leader bool) {
	pause := answerTimeout
	if leader {
		pause = leaderRetry << min(q.times, maxDoublings-1)
	}
	q.times++
	q.pending++
	q.last = &attempt{}
	q.began = time.Now()
	q.again = time.Now().Add(pause)
}

// end records that a call has returned without a result.
func (q *leaderProbe) end() {
	q.pending--
	if q.pending == 0 {
		pause := sameRetry << min(q.times-1, maxDoublings)
		q.again = time.Now().Add(pause/2 + base.Jitter(pause))
	}
}

// elected resets the backoff when the member becomes the presumed leader. Its last answer is out of
// date, but a pending call may bring the next one.
func (q *leaderProbe) elected() {
	q.times = 1
	q.again = time.Now()
	if q.pending > 0 {
		q.again = q.again.Add(leaderRetry)
	}
}

// linkTo returns a link to server if server is the leader. Otherwise it returns nil and the leader
// that server names, if any.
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

// RetryPause returns the least pause before the next round; WaitRetry waits at most twice as long.
func RetryPause(round int) time.Duration { return min(firstRetry<<min(round/8, 10), maxRetry) }

// WaitRetry waits until the LeaderState differs from was, or for one to two times pause. It ignores
// other changes, which are frequent in a large cluster. It returns an error if ctx has ended or the
// node has stopped.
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

// RetryRead calls read, which asks the leader, until it succeeds, ctx ends or the node stops.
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

// watchLink ends the link when a later leader is known. A paused leader would not end it.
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

// leaderCandidates lists servers to ask, the likeliest first: the leader as far as this process
// knows, the last one that it was connected to, and the other voters in the order of their IDs.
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
	if len(voters) == 0 { // gossip lists no voter yet after a restart, so use the stored servers
		voters = slices.Collect(maps.Keys(ps.addrs.entries))
		rand.Shuffle(len(voters), func(i, j int) { voters[i], voters[j] = voters[j], voters[i] })
	}
	return append([]wire.UUID{leader, ps.last}, voters...)
}
