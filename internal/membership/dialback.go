package membership

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/peers"
	"github.com/godistlock/distlock/internal/wire"
)

// A process needs only outgoing connections to acquire locks, but it can't vote unless the leader
// can dial it. One with a wrong Advertise address would look like a healthy client, and a rolling
// update would replace every voter with such a process. To catch this, the startup probe asks the
// leader to dial back. It does so even if there is no vacancy, because the next step of the update
// may open one.
//
// A dial can outlast a probe, so it runs in the background and a later RoleCall picks up the
// result. Results are stored per term, so a new leader dials again.

// keepDialBack is how long the leader caches the result of dialing a process back. It spans many
// startup probes, because on a slow process most probes may time out before the response arrives.
const keepDialBack = time.Minute

// dialBack tracks the leader's attempts to dial one instance.
type dialBack struct {
	running bool
	ended   time.Time // when the last dial finished; zero if none has
	err     error     // why that dial failed
}

func (d dialBack) hasSucceeded() bool { return !d.ended.IsZero() && d.err == nil }

// NeedsDialBack reports whether the startup probe must call DialedBack instead of RoleStable. It
// returns false if this process has NoVote or is the leader.
func (mg *Manager) NeedsDialBack() bool { return mg.cfg.MayVote && !mg.peers.LeaderState().Leads }

// DialedBack returns nil if the leader has successfully dialed this process, this process's role is
// stable, and the cluster can afford to lose another process (see RoleStable). It queries the
// leader on every call.
func (mg *Manager) DialedBack(ctx context.Context) error {
	const first = true
	return mg.checkRole(ctx, first, mg.askForDialBack)
}

// askForDialBack is like AskRole, but also asks the leader to dial this process.
func (mg *Manager) askForDialBack(ctx context.Context, first bool) (RaftRole, error) {
	conn := mg.peers.LeaderConn()
	if conn == nil {
		return RaftRole{}, errors.New("the leader has changed")
	}
	call := RoleCall{Server: mg.host.Facts().Server, Instance: mg.cfg.Instance, First: first, DialBack: mg.cfg.Addr}
	body, err := conn.Call(ctx, wire.CallRole, call.Encode())
	if err != nil {
		return RaftRole{}, err
	}
	return DecodeRaftRole(body)
}

// beginDialBack dials the caller in the background if it requested a dial-back and one is due.
func (mg *Manager) beginDialBack(term *leader.Term, call RoleCall) {
	ts := mg.stateOf(term)
	if call.DialBack == "" || !ts.tryBeginDialBack(call.Instance, base.RefreshInterval+mg.peers.Backoff()) {
		return
	}
	mg.cfg.Spawner.Go(func() { // exits when the term is over or the call times out
		ctx, end, ok := term.Context(mg.ctx)
		defer end()
		if !ok {
			return
		}
		// Any RPC would show that the process is reachable. CallFindLeader takes as many round trips as
		// the request to start Raft, but has no side effects. The advertised address itself must work,
		// because a new process that reads it in the witness record has no gossip to fall back on.
		_, err := mg.peers.CallAddr(peers.WithoutFallback(ctx), call.DialBack, call.Server, wire.CallFindLeader, nil)
		ts.endDialBack(call, err)
	})
}

// tryBeginDialBack reports whether a dial to instance is due, and if so marks it as running. A
// failed dial may be retried after retryAfter.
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

// endDialBack records the result of a dial. A successful dial also ends any backoff for the
// process, so that the leader can give it a role as soon as its network is fixed.
func (ts *termState) endDialBack(call RoleCall, err error) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	now := time.Now()
	ts.dialBacks[call.Instance] = dialBack{ended: now, err: err}
	if b := ts.backoff[call.Server]; err == nil && b.until.After(now) {
		ts.backoff[call.Server] = backoffState{b.times, now}
	}
}

// pendingDialBack returns the RaftRole.Pending message for a caller that is waiting for a
// dial-back, or "" if it isn't waiting.
func (ts *termState) pendingDialBack(call RoleCall, p plannedRoles) string {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	// Check the backoff separately. The planner treats a candidate in backoff as unable to vote, so
	// the plan doesn't show that the candidate is still waiting for a role.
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
