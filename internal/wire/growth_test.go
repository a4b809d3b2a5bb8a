package wire

import (
	"errors"
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/testkit/wiretest"
)

// checkGrows is wiretest.CheckGrows for a part of a message. A value follows the part, which shows
// that the decoder skips neither too much nor too little. A strict reader must skip nothing.
func checkGrows[T any](t *testing.T, encode func(*Writer), arrays string, decode func(*Reader) T) {
	t.Helper()
	const next = "next"
	w := NewWriter()
	encode(w)
	w.String(next)
	read := func(r *Reader) (T, error) {
		v := decode(r)
		if got := r.String(len(next)); got != next {
			r.Fail("%q follows", got)
		}
		return v, r.End()
	}
	wiretest.CheckGrows(t, w.Bytes(), arrays, func(p []byte) (T, error) { return read(NewReader(p)) })
	if _, err := read(NewStrictReader(w.Bytes())); err != nil {
		t.Errorf("a strict reader rejects %x: %v", w.Bytes(), err)
	}
	for _, p := range wiretest.Longer(t, w.Bytes(), arrays) {
		if v, err := read(NewStrictReader(p)); !errors.Is(err, ErrMalformed) {
			t.Errorf("a strict reader skips unknown fields of %+v: %v", v, err)
		}
	}
}

func TestOpsCanGrow(t *testing.T) {
	handle := &RequestOptions{Handle: NewHandle(UUID{1}, Origin{1, 2}, 3)}
	for _, c := range []struct {
		op     Op
		arrays string
	}{
		{Op{Kind: OpAcquire, Key: "k", Try: true}, "r"},
		{Op{Kind: OpFinish}, "r"},
		{Op{Kind: OpFinish, Keys: 2}, "r"},
		{Op{Kind: OpConfirm}, "r"},
		{Op{Kind: OpForce, Key: "k"}, "r"},
		{Op{Kind: OpForce, Key: "k", Options: &RequestOptions{Fence: 7}}, "r"},
		{Op{Kind: OpForget}, "r"},
		{Op{Kind: OpRequest, Options: &RequestOptions{Keys: []string{"a", "b"}, TTL: 1, Where: "a.go:1"}}, "rl"},
		{Op{Kind: OpExpire}, "r"},
		{Op{Kind: OpSetTimeLimit, Options: &RequestOptions{Time: 1, Revision: 2}}, "r"},
		{Op{Kind: OpDowngrade}, "r"},
		{Op{Kind: OpRelease, Options: handle}, "rr"},
		{Op{Kind: OpAdopt, Options: handle}, "rr"},
		{Op{Kind: OpReturn, Options: handle}, "rr"},
	} {
		c.op.Seq = 5
		checkGrows(t, func(w *Writer) { EncodeOps(w, []Op{c.op, c.op}) }, "l"+c.arrays+c.arrays, DecodeOps)
	}
}

func TestMessagesCanGrow(t *testing.T) {
	outs := []Outcome{
		{Kind: OutGranted, Seq: 1, Fence: 2, Since: 3},
		{Kind: OutAdopted, Seq: 4, Grant: &Grant{Keys: []string{"a"}, TTL: 5}},
		{Kind: OutFailed, Seq: 6, Code: CodeHeld, Text: "held", Holder: "a"},
	}
	checkGrows(t, func(w *Writer) { EncodeOutcomes(w, outs) }, "lrrrlr", DecodeOutcomes)
	checkGrows(t, Hello{Version: ProtocolVersion, Name: "a", HeldFor: time.Second}.Encode, "r", DecodeHello)
	checkGrows(t, Welcome{Version: ProtocolVersion, Name: "a", HeldFor: time.Second}.Encode, "r", DecodeWelcome)
	create := CreateSession{Nonce: UUID{1}, Name: "a", Instance: UUID{2}, Proof: Proof{Boot: "b", Started: 3}, Previous: 4}
	checkGrows(t, create.Encode, "rr", DecodeCreateSession)
	checkGrows(t, SessionReply{Session: 1, TTL: time.Second}.Encode, "r", DecodeSessionReply)
	for _, m := range bootstrapMessages() {
		arrays := "rrl"
		if m.Spec.IsZero() {
			arrays = "r"
		}
		checkGrows(t, m.Encode, arrays, DecodeBootstrap)
	}

	wiretest.CheckGrows(t, LeaderCall{Term: 1, Seen: SeenFence{Fence: 2}}.Encode(), "r", DecodeLeaderCall)
	wiretest.CheckGrows(t, EncodeLeaderReply(LeaderReply{Leads: true, Durable: true}), "r", DecodeLeaderReply)
	wiretest.CheckGrows(t, ConfirmCall{Name: "a", Predecessors: []UUID{{1}}}.Encode(), "rl", DecodeConfirmCall)
	wiretest.CheckGrows(t, StartRaftCall{Voters: map[UUID]Peer{{1}: {"a", "b"}}}.Encode(), "l", DecodeStartRaftCall)
	wiretest.CheckGrows(t, EncodeUUID(UUID{1}), "", DecodeUUID)
	wiretest.CheckGrows(t, Query{Kind: QueryGrant, Key: "k", Fence: 1}.Encode(), "r", DecodeQuery)
	wiretest.CheckGrows(t, Selection{Key: "k", Prefix: true}.Encode(), "", DecodeSelection)
	wiretest.CheckGrows(t, ExtendCall{Handle: NewHandle(UUID{1}, Origin{1, 2}, 3), Time: 4}.Encode(), "r", DecodeExtendCall)
	wiretest.CheckGrows(t, Batch{{Kind: CallHolders, Body: []byte{1}}}.Encode(), "lr", DecodeBatch)
	wiretest.CheckGrows(t, BatchReply{{IsAnswered: true, Body: []byte{1}}}.Encode(), "lr", DecodeBatchReply)
	wiretest.CheckGrows(t, ExtendReply{Code: CodeInvalid}.Encode(), "", DecodeExtendReply)
	wiretest.CheckGrows(t, LockReport{Locks: []Restored{describedLock(), describedLock()}, Report: 1}.Encode(), "lrlrl", DecodeLockReport)
	wiretest.CheckGrows(t, LockReportReply{IsComplete: true}.Encode(), "", DecodeLockReportReply)
	wiretest.CheckGrows(t, PolicyCall{Wanted: time.Hour}.Encode(), "", DecodePolicyCall)
	wiretest.CheckGrows(t, DetachedPolicy{Retention: Refused}.Encode(), "", DecodeDetachedPolicy)
	wiretest.CheckGrows(t, RecordCall{Change: LockAcquired, Lasts: time.Hour}.Encode(), "", DecodeRecordCall)
	wiretest.CheckGrows(t, RecordReply{Covered: time.Second, NoRoom: "why"}.Encode(), "", DecodeRecordReply)
	wiretest.CheckGrows(t, EncodeDeliveries([]Delivery{{ID: 1, Events: []Event{{Type: EventMissed}}}}), "lrlr", DecodeDeliveries)
	wiretest.CheckGrows(t, SubscribeCall{ID: 1, Keys: Selection{Key: "k"}}.Encode(), "", DecodeSubscribeCall)
	wiretest.CheckGrows(t, RosterCall{Key: "k", Known: RosterDigest(nil)}.Encode(), "", DecodeRosterCall)
	wiretest.CheckGrows(t, Roster{{Fence: 1, Member: "a"}}.Encode(), "lr", DecodeRoster)
}
