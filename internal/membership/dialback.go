package membership

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/wire"
)

// A process needs only outgoing connections to acquire locks, but it can vote only if the leader
// can dial it. A process with a wrong Advertise address therefore looks like a settled client, and
// a rolling update would replace every voter with one. So the startup probe asks the leader to dial
// back, even if there is no vacancy: the next step of the update may open one.
//
// A dial can outlast a probe, so it runs in the background, and a later RoleCall gets the result.
// Results belong to a term, so a new leader dials again.

// keepDialBack is how long the leader keeps the result of a dial. It spans many probes, because a
// slow process may time out on most answers.
const keepDialBack = time.Minute

// dialBack is the state of the leader's dials to one instance.
type dialBack struct {
	running bool
	ended   time.Time // when the last dial ended; zero until one has
	err     error     // why that dial failed
}

func (d dialBack) hasSucceeded() bool { return !d.ended.IsZero() && d.err == nil }

// NeedsDialBack reports whether the startup probe must call DialedBack instead of RoleStable. It
// need not if this process has NoVote, is the leader, or has a leader that predates the check.
func (mg *Manager) NeedsDialBack() bool {
	if !mg.cfg.MayVote || mg.peers.LeaderState().Leads {
		return false
	}
	conn := mg.peers.LeaderConn()
	return conn == nil || conn.PeerRevision() >= wire.DialBackRevision
}

// DialedBack returns nil if the leader has dialed this process, and the conditions for the first
// success of RoleStable hold. It asks the leader on every call.
func (mg *Manager) DialedBack(ctx context.Context) error {
	const first = true
	return mg.checkRole(ctx, first, mg.askForDialBack)
}

// askForDialBack is AskRole with RoleCall.DialBack. It uses only the session's connection, whose
// revision is known.
func (mg *Manager) askForDialBack(ctx context.Context, first bool) (RaftRole, error) {
	conn := mg.peers.LeaderConn()
	if conn == nil || conn.PeerRevision() < wire.DialBackRevision {
		return RaftRole{}, errors.New("the leader has changed")
	}
	call := RoleCall{Server: mg.host.Facts().Server, Instance: mg.cfg.Instance, First: first, DialBack: mg.cfg.Addr}
	body, err := conn.Call(ctx, wire.CallRole, call.Encode())
	if err != nil {
		return RaftRole{}, err
	}
	return DecodeRaftRole(body)
}

// beginDialBack dials the caller in the background, if it has asked for that and a dial is due.
func (mg *Manager) beginDialBack(term *leader.Term, call RoleCall) {
	ts := mg.stateOf(term)
	if call.DialBack == "" || !ts.tryBeginDialBack(call.Instance, base.RefreshInterval+mg.peers.Backoff()) {
		return
	}
	mg.cfg.Spawner.Go(func() { // ends with the term, or with the timeout of the call
		ctx, end, ok := term.Context(mg.ctx)
		defer end()
		if !ok {
			return
		}
		// This call needs as many round trips as askToRunRaft, but changes nothing.
		_, err := mg.peers.CallAddr(ctx, call.DialBack, call.Server, wire.CallFindLeader, nil)
		ts.endDialBack(call, err)
	})
}

// tryBeginDialBack records the start of a dial to instance, and reports whether one is due. After a
// failure, the next one is due when retryAfter has passed.
func (ts *termState) tryBeginDialBack(instance wire.UUID, retryAfter time.Duration) bool {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	d, known := ts.dialBacks[instance]
	if d.running || d.hasSucceeded() || known && time.Since(d.ended) < retryAfter {
		return false
	}
	if !known {
		maps.DeleteFunc(ts.dialBacks, func(_ wire.UUID, old dialBack) bool {
			return !old.running && time.Since(old.ended) > keepDialBack
		})
	}
	d.running = true
	ts.dialBacks[instance] = d
	return true
}

// endDialBack records the result of a dial. A success ends the server's backoff, so that a process
// whose network has been fixed gets its role immediately.
func (ts *termState) endDialBack(call RoleCall, err error) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	now := time.Now()
	ts.dialBacks[call.Instance] = dialBack{ended: now, err: err}
	if b := ts.backoff[call.Server]; err == nil && b.until.After(now) {
		ts.backoff[call.Server] = backoffState{b.times, now}
	}
}

// pendingDialBack returns RaftRole.Pending for a caller that waits for a dial, and otherwise "".
func (ts *termState) pendingDialBack(call RoleCall, p plannedRoles) string {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	// The plan treats a candidate in backoff as unable to vote, so it shows no role that is due.
	wasPostponed := ts.backoff[call.Server].until.After(p.at)
	switch d := ts.dialBacks[call.Instance]; {
	case call.DialBack == "", p.cannotVote[call.Server] && !wasPostponed:
		return ""
	case d.err != nil:
		return asReason(fmt.Sprintf("the leader cannot dial it at %s, so it could not replace a voter; "+
			"check its Advertise address, firewall and CPU, or set NoVote: %v", call.DialBack, d.err))
	case !d.hasSucceeded():
		return asReason("the leader is dialing it at " + call.DialBack)
	case wasPostponed:
		return asReason("the leader could not give it a role at " + call.DialBack + ", and will retry")
	}
	return ""
}
