package witnessio

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/bootstrap/advice"
	"github.com/godistlock/distlock/internal/bootstrap/witness"
	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/wire"
)

// A follower may be elected while the witness is down, so it keeps a copy of the leader's lease.
// And a process with the wrong witness could found a second cluster, so it first checks its own.
//
// This file is the loop of a process with a leader, and the leader's answer to it.
// witness/follow.go decides.

var errNoLink = errors.New("this process has no link to a leader")

// Follow asks the leader for its lease, and verifies that this process has the leader's witness. It
// blocks until the node stops. It is apart from Watch, whose calls of the witness may hang.
func (w *Witness) Follow() {
	if w.IsConfigured() {
		w.repeat(w.followOnce, witness.Facts.NextAsk, witness.Attempt{})
	}
}

func (w *Witness) followOnce() error {
	report, err := w.askLeader(atOnce)
	if err != nil {
		return err
	}
	w.warnIfUnused()
	if err := w.verifyRecord(report); err != nil {
		return err
	}
	return w.verifyWriting()
}

// verifyRecord reads the record until that shows a beat of the leader that has sent report.
func (w *Witness) verifyRecord(report witness.Report) (err error) {
	for misses := 0; err == nil && w.Facts().LacksBeat(); misses++ {
		if err := w.withCallLock(w.ctx, func() error { return w.readAndReconcile(w.ctx) }); err != nil {
			return err
		}
		switch {
		case !w.Facts().LacksBeat() || w.host.Identity().Cluster != report.Lease.Cluster:
			return nil
		case misses == witness.VerifyAttempts:
			w.node.Fail(fmt.Errorf("%w Config.Witness: %s", base.ErrInvalid, advice.OtherWitness(w.LastSeen(), report.Lease.Cluster)))
			return nil
		}
		report, err = w.askLeader(afterNewBeat)
		if !report.Beaten { // the next read may show no beat, and that would be no miss
			break
		}
	}
	return err
}

// verifyWriting swaps a version that a beat has replaced. A store refuses that only after it has
// checked the right to write. Nothing changes, so no beat fails even if a whole fleet starts. The
// price is that a rule which applies only to real changes, such as row-level security, goes
// unnoticed.
func (w *Witness) verifyWriting() error {
	f := w.Facts()
	if f.LacksBeat() || !f.LacksWrite() {
		return nil
	}
	outdated := f.Seen
	outdated.Version = f.Seen.Outdated
	err := w.withCallLock(w.ctx, func() error {
		if err := w.makeRoom(w.ctx); err != nil || !w.Facts().LacksWrite() { // a slow swap has ended
			return err
		}
		return w.replace(w.ctx, outdated, writeOf(witness.TestingAccess, witness.Cluster{ID: f.Cluster}, outdated.Record))
	})
	if errors.Is(err, errRecordChanged) {
		return nil
	}
	return err
}

// Unverified reports whether this process has still to show that it can use its cluster's record.
func (w *Witness) Unverified() bool {
	if !w.IsConfigured() {
		return false
	}
	f, _ := w.gatherOwn()
	return f.Unverified()
}

// VerificationError returns why this process is not ready if Unverified is true, and otherwise nil.
func (w *Witness) VerificationError() error {
	if !w.Unverified() {
		return nil
	}
	return errors.New(advice.AwaitsVerification(w.Failure()))
}

// MayOpenSession reports whether this process may take locks in its cluster. If only the record has
// led it there, it must verify that record first, because it may belong to a copy of the whole
// service.
func (w *Witness) MayOpenSession() bool {
	return !w.Unverified() || w.raft.Runs() || w.listsVerifiedMember()
}

// listsVerifiedMember reports whether Peers or Discover gives a member of this process's cluster
// that has verified the record. The other members of a copy do not count, because they are
// unverified too.
func (w *Witness) listsVerifiedMember() bool {
	listed := w.peers.ConfiguredAddresses()
	own := w.host.Identity().Cluster
	return slices.ContainsFunc(w.peers.Gossip.Members(), func(m gossip.Member) bool {
		isOtherLive := gossip.IsLive(m) && m.Instance != w.cfg.Instance
		isVerifiedMember := isOtherLive && m.Cluster == own && !m.Unverified
		return isVerifiedMember && slices.Contains(listed, m.Addr)
	})
}

// replyTime says when the leader answers a request for its lease.
type replyTime uint8

const (
	atOnce replyTime = iota
	afterNewBeat
)

// askLeader asks the leader for a report, and takes the lease in it. That counts from before the
// question, because the answer may take any time.
func (w *Witness) askLeader(when replyTime) (witness.Report, error) {
	asked := w.cfg.Clock.Now()
	report, err := w.callForReport(when)
	if err != nil {
		return witness.Report{}, err
	}
	w.Lease.Extend(asked, report.Lease)
	wasUnverified := w.Unverified()
	w.mu.Lock()
	w.report = report
	w.mu.Unlock()
	if wasUnverified != w.Unverified() {
		w.node.Announce()
		w.node.Notify()
	}
	return report, nil
}

func (w *Witness) callForReport(when replyTime) (witness.Report, error) {
	limit := base.CallTimeout + w.peers.Backoff()
	if when == afterNewBeat {
		limit += maxBeatWait
	}
	ctx, cancel := context.WithTimeout(w.ctx, limit)
	defer cancel()
	request := encodeLeaseRequest(when == afterNewBeat, w.settings().Server)
	var body []byte
	var err error
	switch conn := w.peers.LeaderConn(); {
	case conn == nil && w.membership.Leaving():
		body, err = w.node.AskLeader(ctx, wire.CallLease, request)
	case conn == nil:
		err = errNoLink
	case conn.PeerRevision() < wire.LeaseRevision:
		return w.guessReport(ctx)
	default:
		body, err = conn.Call(ctx, wire.CallLease, request)
	}
	if err != nil {
		return witness.Report{}, err
	}
	return decodeReport(body, time.Now())
}

// guessReport stands in for the report of a leader of an earlier release. Its cluster has committed
// the witness if the record names it.
func (w *Witness) guessReport(ctx context.Context) (witness.Report, error) {
	if !w.LastSeen().IsRead() {
		if err := w.withCallLock(ctx, func() error { return w.readAndReconcile(ctx) }); err != nil {
			return witness.Report{}, err
		}
	}
	own := w.host.Identity().Cluster
	return witness.Report{Lease: witness.Lease{Cluster: own}, Witnessed: w.LastSeen().Cluster == own, OldLeader: true}, nil
}

// AnswerLease answers wire.CallLease of the server from.
func (w *Witness) AnswerLease(ctx context.Context, term *leader.Term, from wire.UUID, body []byte) ([]byte, error) {
	wantsBeat, caller, err := decodeLeaseRequest(body)
	if err != nil {
		return nil, err
	}
	caller.ID = from
	if w.IsConfigured() {
		w.descriptions.add(caller)
	}
	if w.LastSeen().Lacks(caller) {
		base.Wake(w.beats.requested)
	}
	c := clusterOf(term.View())
	report := witness.Report{Witnessed: c.Witnessed}
	if wantsBeat && c.Witnessed {
		report.Beaten = w.awaitBeat(ctx, term, w.beats.requested) == nil
	}
	f, failure := w.gatherOwn()
	report.Lease = w.Lease.Rest(c.ID)
	report.Error = textOf(failure)
	report.Timeout = f.Timeout()
	report.Takeovers = f.Seen.Takeovers
	report.LastSuccess = f.Seen.At
	return encodeReport(report, f.Now), nil
}
