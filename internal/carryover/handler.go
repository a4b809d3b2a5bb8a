package carryover

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/godistlock/distlock/internal/formation/witness"
	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/membership"
	"github.com/godistlock/distlock/internal/wire"
)

// A Handler answers the calls of Callers and Survivors while this process is the leader. It has no
// state of its own, because all that it knows belongs to the term or to the witness.
type Handler struct {
	witness     *witness.Witness
	membership  *membership.Manager
	dashboard   Dashboard
	acceptsLoss bool
}

// retention returns what term's cluster does about long locks. The leader's settings stand for the
// cluster's, so that all callers get the same answer.
func (h *Handler) retention(term *leader.Term) wire.Retention {
	switch view := term.View(); {
	case view.Durable():
		return wire.InLog
	case view.Witnessed():
		return wire.InWitness
	case h.witness.IsConfigured() && view.IsNew() && h.mayAddWitness(): // before its first grant
		return wire.InWitness
	case !h.acceptsLoss:
		return wire.Refused
	case h.witness.IsConfigured(): // the cluster may begin to use it in this term
		return wire.InWitness
	}
	return wire.InLog
}

// mayAddWitness reports whether every known member that may vote has a witness.
func (h *Handler) mayAddWitness() bool {
	someLack, _ := h.membership.WithoutWitness()
	return !someLack
}

// HandlePolicy handles wire.CallPolicy.
func (h *Handler) HandlePolicy(term *leader.Term, body []byte) ([]byte, error) {
	call, err := wire.DecodePolicyCall(body)
	if err != nil {
		return nil, err
	}
	policy := wire.DetachedPolicy{Retention: h.retention(term)}
	if policy.Retention == wire.InWitness && h.witness.IsConfigured() {
		policy.WitnessFails = h.witness.KeeperOf(term).Failure() != nil
	}
	if policy.Retention == wire.Refused && call.Wanted > 0 {
		h.dashboard.RecordRefusedLock(call.Wanted)
	}
	return policy.Encode(), nil
}

// HandleRecord handles wire.CallRecord.
func (h *Handler) HandleRecord(ctx context.Context, term *leader.Term, body []byte) ([]byte, error) {
	call, err := wire.DecodeRecordCall(body)
	if err != nil {
		return nil, err
	}
	var reply wire.RecordReply
	switch view := term.View(); {
	case view.Durable() || !view.Witnessed():
		reply.IsRefused = h.retention(term) == wire.Refused
	case !h.witness.IsConfigured(): // it is about to hand over
		err = leader.ErrNotLeader
	default:
		reply, err = h.witness.KeeperOf(term).Cover(ctx, call)
	}
	return reply.Encode(), err
}

// HandleLockReport handles wire.CallLockReport.
//
// Invariant: it waits until the witness's locks are restored. The caller's session may be about to
// release one of them, and must find its stand-in.
func (h *Handler) HandleLockReport(ctx context.Context, term *leader.Term, body []byte) ([]byte, error) {
	call, err := wire.DecodeLockReport(body)
	if err != nil {
		return nil, err
	}
	isComplete, err := h.witness.AwaitRestored(ctx, term)
	if err != nil {
		return nil, err
	}
	if isComplete && !call.IsFinal { // the survivor may not know that a lock has ended
		call.Locks = slices.DeleteFunc(call.Locks, needsWitness)
	}
	if err := term.ReportLocks(ctx, call); err != nil {
		return nil, err
	}
	view := term.View()
	if view.Dissolved() { // the report may still be in time for the next cluster
		return nil, errors.New("the cluster has dissolved")
	}
	return wire.LockReportReply{IsInTime: view.InGracePeriod(), IsComplete: isComplete}.Encode(), nil
}

// RefusesExtension returns the lock that call names, and reports whether the cluster must refuse to
// extend it. Only the leader can tell, because the caller may not know the lock's cooldown.
func (h *Handler) RefusesExtension(term *leader.Term, call wire.ExtendCall) (_ wire.Restored, isRefused bool) {
	if h.retention(term) != wire.Refused {
		return wire.Restored{}, false
	}
	l, exists := term.View().PersistentLock(call.Handle.Fence)
	ttl, _ := term.Replica.FSM.SessionTTL()
	wanted := time.Duration(call.Time+l.Cooldown) * time.Millisecond
	if !exists || l.Check != call.Handle.Check() || wanted <= ttl || wire.IsGocronLock(l.Keys) {
		return l.Restored, false
	}
	h.dashboard.RecordRefusedLock(wanted)
	return l.Restored, true
}
