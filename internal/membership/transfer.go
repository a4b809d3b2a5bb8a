package membership

import (
	"context"
	"errors"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/membership/planner"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/hashicorp/raft"
)

// A leader that leaves or cannot serve passes the leadership on, so that the cluster need not wait
// for a timeout. Raft accepts no entry during a transfer, and a transfer can hang. So this file
// spaces the attempts, waits until the successor has the whole log, and resigns if time runs out.

const (
	// transferTimeout bounds a leadership transfer, which can hang (raft #696). After the timeout an
	// ordinary election chooses the next leader.
	transferTimeout = base.CallTimeout
	transferTries   = 5
	transferPause   = 20 * time.Millisecond // short, because no process leads meanwhile
)

// transferRetry is the least time between two attempts to transfer the leadership. A leader accepts
// no entry during a transfer, so it gets a second for its work after one that hangs.
const transferRetry = transferTimeout + time.Second

// stepDownIfLeaving transfers the leadership if this process is leaving or may not vote, because a
// leader never removes itself. The successor must be a voter that stays. Otherwise leaving voters
// would pass the leadership among themselves.
func (mg *Manager) stepDownIfLeaving(term *leader.Term, v planner.Situation) {
	// Each voter must find a new leader and connect to it before it can say that it stops too. Among
	// busy processes, that takes longer than the first rounds of Run.
	if time.Since(term.Began) < 2*mg.peers.Backoff() {
		return
	}
	successor, ok := planner.Successor(v)
	if !ok {
		return
	}
	if !mg.tryBeginTransfer() {
		return
	}
	mg.cfg.Logger.Debug("this process hands over the leadership", "member", mg.cfg.Name, "server", successor)
	mg.transferLeadership(term, successor)
}

// stepDownIfUnreachable transfers the leadership if other processes cannot connect to this one and
// a better voter exists.
func (mg *Manager) stepDownIfUnreachable(term *leader.Term) {
	if !mg.host.Facts().Unreachable {
		return
	}
	successor, ok := mg.reachableVoter(term)
	if !ok {
		return
	}
	if !mg.tryBeginTransfer() {
		return
	}
	mg.cfg.Logger.Warn("other processes cannot connect to this leader; it is transferring leadership; "+
		"look for a file descriptor leak in this process, or raise the limit", "member", mg.cfg.Name)
	mg.transferLeadership(term, successor)
	// This process needs their file descriptors to accept the streams of the next leader.
	mg.host.CloseRaftStreams()
}

// reachableVoter returns a voter to which others can connect. ok is false if such voters are no
// majority, because the next leader may not reach this process.
func (mg *Manager) reachableVoter(term *leader.Term) (successor wire.UUID, ok bool) {
	voters, _ := mg.host.Facts().voters()
	reachable := mg.fitVoters(term, func(m gossip.Member) bool { return !m.Exhausted })
	if !planner.Majority(len(voters), len(reachable)) {
		return wire.UUID{}, false
	}
	return reachable[len(reachable)-1].Server, true
}

// fitVoters returns the other voters that could lead now and fit.
func (mg *Manager) fitVoters(term *leader.Term, fits func(gossip.Member) bool) (fit []gossip.Member) {
	voters, _ := mg.host.Facts().voters()
	now := time.Now()
	for _, m := range mg.Members() {
		otherVoter := !m.Self && voters[m.Server]
		available := otherVoter && gossip.IsLive(m.Member) && !m.Leaving
		if available && fits(m.Member) && keepsUp(term, m.Server, now) {
			fit = append(fit, m.Member)
		}
	}
	return fit
}

// tryBeginTransfer records an attempt to transfer the leadership, if the next one is due.
func (mg *Manager) tryBeginTransfer() bool {
	mg.mu.Lock()
	defer mg.mu.Unlock()
	if time.Since(mg.lastTransfer) < transferRetry {
		return false
	}
	mg.lastTransfer = time.Now()
	return true
}

// transferLeadership ends term and makes successor the leader.
func (mg *Manager) transferLeadership(term *leader.Term, successor wire.UUID) {
	term.SaveTime(mg.ctx)
	defer mg.host.PauseTerms()()
	addr, _ := mg.peers.AddrOf(successor)
	next := wire.Successor{Server: successor, Addr: addr}
	mg.peers.ExpectLeader(next)
	term.EndFor(next) // End may wait for this goroutine
	id := successor.String()
	limit := transferTimeout + mg.peers.Backoff()
	inTime := mg.handOver(limit, func() (err error) {
		// Retry, because all connections to the successor can be in use while this process cannot open
		// another.
		for range transferTries {
			if !awaitWholeLog(mg.ctx, term, successor, limit/2) { // a last entry of term may come late
				return errors.New("the next leader lacks entries")
			}
			//nolint:forbidigo // handOver bounds the wait
			err = term.Replica.Await(term.Replica.Raft.LeadershipTransferToServer(raft.ServerID(id), raft.ServerAddress(id)))
			if err == nil {
				break
			}
			select {
			case <-time.After(transferPause):
			case <-mg.ctx.Done():
			}
		}
		return err
	})
	if !inTime { // Raft would reject all entries until its own, long timeout
		term.Replica.Resign(term.Number)
	}
}

// awaitWholeLog waits until server has all entries of the ended term, and reports whether it has.
// Otherwise Raft would ask its replication goroutine to send the rest. If that goroutine is blocked
// or has ended, the transfer never ends, and the leader rejects every entry (raft #696).
func awaitWholeLog(ctx context.Context, term *leader.Term, server wire.UUID, limit time.Duration) bool {
	for began := time.Now(); time.Since(began) < limit; {
		_, matched := term.Replica.LastContact(server, term.Number)
		if matched >= term.Replica.Raft.LastIndex() {
			return true
		}
		select {
		case <-time.After(transferPause):
		case <-ctx.Done():
			return false
		}
	}
	return false
}

// handOver runs transfer and waits for at most limit. The limit is needed because Raft's transfer
// can hang (hazard 11). Its nil error means only that this server no longer leads.
func (mg *Manager) handOver(limit time.Duration, transfer func() error) (inTime bool) {
	done := make(chan error, 1)
	// The goroutine ends with the transfer's own time-out, or with Raft.
	mg.cfg.Spawner.Go(func() { done <- transfer() })
	t := time.NewTimer(limit)
	defer t.Stop()
	select {
	case err := <-done:
		if err != nil {
			mg.cfg.Logger.Debug("the leadership is not handed over; the others will elect a leader", "error", err)
		}
		return true
	case <-mg.ctx.Done(): // the node closes, and waits for this goroutine
		return false
	case <-t.C:
		mg.cfg.Logger.Debug("the leadership is not handed over in time; the others will elect a leader", "limit", limit)
		return false
	}
}
