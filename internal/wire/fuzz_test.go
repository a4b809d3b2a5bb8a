package wire

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/testkit/alloctest"
)

// fuzzDecoder checks that decode never panics or allocates too much. It also checks that each
// accepted value keeps its encoding in a round trip.
func fuzzDecoder[T any](f *testing.F, decode func(*Reader) T, encode func(*Writer, T), seeds ...T) {
	for _, s := range seeds {
		w := NewWriter()
		encode(w, s)
		f.Add(bytes.Clone(w.Bytes()))
		f.Add(bytes.Clone(w.Bytes()[:w.Len()/2]))
	}
	f.Add([]byte{0xdd, 0x00, 0xff, 0xff, 0xff})
	f.Add(bytes.Repeat([]byte{0x91}, 1000)) // arrays in arrays
	f.Fuzz(func(t *testing.T, p []byte) {
		alloctest.CheckBounded(t, len(p), func() { decode(NewReader(p)) })
		r := NewReader(p)
		v := decode(r)
		if r.Err() != nil {
			return
		}
		w := NewWriter()
		encode(w, v)
		again := NewReader(w.Bytes())
		v = decode(again)
		if err := again.End(); err != nil {
			t.Fatalf("the value decoded from %x is encoded as %x: %v", p, w.Bytes(), err)
		}
		w2 := NewWriter()
		if encode(w2, v); !bytes.Equal(w.Bytes(), w2.Bytes()) {
			t.Fatalf("%x is written as %x, then as %x", p, w.Bytes(), w2.Bytes())
		}
	})
}

func FuzzOps(f *testing.F) {
	fuzzDecoder(f, DecodeOps, EncodeOps,
		[]Op{{Kind: OpAcquire, Seq: 1, Key: "sku-42"}, {Kind: OpAcquire, Seq: 2, Key: "sku-43", Try: true}},
		[]Op{{Kind: OpFinish, Seq: 1}, {Kind: OpConfirm, Seq: 300}, {Kind: OpForce, Seq: 70_000, Key: "k"}, {Kind: OpForget, Seq: MaxSeq}, {Kind: OpFinish, Seq: 2, Keys: MaxKeys}},
		[]Op{
			{Kind: OpRequest, Seq: 1, Try: true, Options: &RequestOptions{Keys: []string{"a", "b"}, Mode: Shared, Under: 1, TTL: 1, Cooldown: 2, Value: []byte("v"), Where: "main.go:7"}},
			{Kind: OpRequest, Seq: 2, Options: &RequestOptions{Keys: []string{"a"}, Mode: Units, Limit: MaxUnits, Weight: 2}},
		},
		[]Op{
			{Kind: OpExpire, Seq: 1}, {Kind: OpSetTimeLimit, Seq: 2, Options: &RequestOptions{Time: MaxTime, Revision: 1}}, {Kind: OpDowngrade, Seq: 3},
			{Kind: OpRelease, Seq: 4, Options: &RequestOptions{Handle: NewHandle(UUID{1}, Origin{1, 2}, 3)}}, {Kind: OpAdopt, Seq: 5, Options: &RequestOptions{Handle: NewHandle(UUID{1}, Origin{1, 2}, 3)}},
			{Kind: OpReturn, Seq: 6, Options: &RequestOptions{Handle: NewHandle(UUID{1}, Origin{1, 2}, 3)}},
		},
		nil)
}

func FuzzOutcomes(f *testing.F) {
	fuzzDecoder(f, DecodeOutcomes, EncodeOutcomes,
		[]Outcome{{Kind: OutGranted, Seq: 1, Fence: 1 << 52, Since: 1_700_000_000_000_000}},
		[]Outcome{{Kind: OutFailed, Seq: 2, Code: CodeHeld, Text: `held by "web-1"`}, {Kind: OutEnded, Seq: 3}, {Kind: OutRevoked, Seq: 4, Code: CodeForced}},
		[]Outcome{
			{Kind: OutQueued, Seq: 5, Fence: 7, Since: 8, Text: "held"}, {Kind: OutUpdated, Seq: 6},
			{Kind: OutAdopted, Seq: 7, Fence: 9, Grant: &Grant{Keys: []string{"a", "b"}, Mode: Units, Limit: 3, Weight: 2, TTL: 5}},
		})
}

func FuzzHandle(f *testing.F) {
	fuzzDecoder(f, DecodeHandle, func(w *Writer, h Handle) { h.Encode(w) }, NewHandle(UUID{1}, Origin{1, MaxSeq}, 1<<52))
}

func FuzzParseHandle(f *testing.F) {
	f.Add(NewHandle(UUID{1}, Origin{1, MaxSeq}, 1<<52).String())
	f.Add(handlePrefix)
	f.Add(handlePrefix + "A000000000000000000000000000000000000000\r0000000\r00000")
	f.Fuzz(func(t *testing.T, s string) {
		if h, err := ParseHandle(s); err == nil && h.String() != s {
			t.Fatalf("%q is written as %q", s, h)
		}
	})
}

func FuzzGrant(f *testing.F) {
	fuzzDecoder(f, DecodeGrant, func(w *Writer, g *Grant) { g.Encode(w) }, &Grant{Keys: []string{"a", "b"}, Mode: Shared, TTL: MaxTime})
}

func FuzzHello(f *testing.F) {
	fuzzDecoder(f, DecodeHello, func(w *Writer, h Hello) {
		if h.Version != ProtocolVersion {
			h = Hello{Version: ProtocolVersion} // for other versions, the decoder reads no further fields
		}
		h.Encode(w)
	}, Hello{Version: ProtocolVersion, Kind: KindRaft, Group: "distlock", Cluster: UUID{1}, Server: UUID{2}, Instance: UUID{3}, Name: "web-1", Target: UUID{4}})
}

func FuzzWelcome(f *testing.F) {
	fuzzDecoder(f, DecodeWelcome, func(w *Writer, a Welcome) {
		if a.Version != ProtocolVersion {
			a = Welcome{Version: ProtocolVersion}
		}
		a.Encode(w)
	}, Welcome{Version: ProtocolVersion, Refusal: RefusedCluster, Text: "of another cluster", Cluster: UUID{1}, Server: UUID{2}, Instance: UUID{3}, Name: "web-1"})
}

func FuzzSession(f *testing.F) {
	fuzzDecoder(f, DecodeCreateSession, func(w *Writer, c CreateSession) { c.Encode(w) }, CreateSession{
		Nonce: UUID{1}, Name: "web-1", Server: UUID{2}, Instance: UUID{3}, Previous: 7,
		Proof: Proof{Boot: "b", NetNS: "n", Bound: "127.0.0.1:7950", Dir: "8:1", Started: 9},
	})
}

func FuzzSessionReply(f *testing.F) {
	fuzzDecoder(f, DecodeSessionReply, func(w *Writer, s SessionReply) { s.Encode(w) },
		SessionReply{Code: CodeNameTaken, Session: 1, Term: 2, Renewals: 3, Text: "lives", TTL: time.Second})
}

func FuzzParseUUID(f *testing.F) {
	f.Add(UUID{1, 0xab}.String())
	f.Add(strings.ToUpper(UUID{1, 0xab}.String()))
	f.Fuzz(func(t *testing.T, s string) {
		if u, err := ParseUUID(s); err == nil && u.String() != s {
			t.Fatalf("%q is written as %q", s, u)
		}
	})
}

// FuzzCalls checks the decoders of call bodies. No decoder panics or allocates without bound, and
// every decoded value survives a round trip.
func FuzzCalls(f *testing.F) {
	f.Add(EncodeLeaderReply(LeaderReply{Leads: true, Leader: UUID{1}, Addr: "10.0.0.1:7950", Term: 3, Applied: 9, Cluster: UUID{2}, Open: true}))
	f.Add(LeaderCall{LastLeader: UUID{1}, Term: 3, Seen: SeenFence{Fence: 5, From: Leadership{Cluster: UUID{2}, ID: UUID{3}}}}.Encode())
	f.Add(ConfirmCall{Cluster: UUID{1}, Server: UUID{2}, Instance: UUID{3}, Name: "web-1", Clock: 1795400835142333}.Encode())
	f.Add(EncodeUUID(UUID{7}))
	f.Add(StartRaftCall{Cluster: UUID{1}, Voters: map[UUID]Peer{{2}: {Name: "web-1", Addr: "10.0.0.1:7950"}}}.Encode())
	f.Add(Selection{Key: "a", Prefix: true}.Encode())
	f.Add(Query{Kind: QueryGrant, Key: "a", Fence: 2}.Encode())
	f.Add(EncodeDeliveries([]Delivery{{Events: []Event{{Type: "granted", Index: 3, Key: "k", Member: "web-1", Fence: 7, Time: time.UnixMicro(1)}, {Type: EventMissed}}}}))
	f.Add(LockReport{Locks: []Restored{describedLock()}, Report: 1, HasMore: true}.Encode())
	f.Add(DetachedPolicy{Retention: Refused}.Encode())
	f.Add(RecordCall{Change: LockAcquired, Fence: 3, Lasts: time.Hour}.Encode())
	f.Add(RecordReply{Covered: time.Second, NoRoom: "why"}.Encode())
	f.Add([]byte{0xdd, 0x00, 0x7f, 0xff, 0xff})                              // a huge array
	f.Add(append([]byte{0xdc, 1, 0}, bytes.Repeat([]byte{0xdc, 1}, 300)...)) // arrays in arrays
	f.Fuzz(func(t *testing.T, body []byte) {
		const decoders = 8
		// Measure all decoders together, because measuring takes longer than decoding.
		alloctest.CheckBoundedWith(t, decoders*len(body), decoders*alloctest.Constant, func() {
			_, _ = DecodeLeaderCall(body)
			_, _ = DecodeLeaderReply(body)
			_, _ = DecodeConfirmCall(body)
			_, _ = DecodeQuery(body)
			_, _ = DecodeDeliveries(body)
			_, _ = DecodeRoster(body)
			_, _ = DecodeStartRaftCall(body)
			_, _ = DecodeLockReport(body)
		})
		alloctest.CheckRoundTrip(t, body, DecodeLeaderCall, LeaderCall.Encode)
		alloctest.CheckRoundTrip(t, body, DecodeLeaderReply, EncodeLeaderReply)
		alloctest.CheckRoundTrip(t, body, DecodeConfirmCall, ConfirmCall.Encode)
		alloctest.CheckRoundTrip(t, body, DecodeUUID, EncodeUUID)
		alloctest.CheckRoundTrip(t, body, DecodeQuery, Query.Encode)
		alloctest.CheckRoundTrip(t, body, DecodeSelection, Selection.Encode)
		alloctest.CheckRoundTrip(t, body, DecodeExtendCall, ExtendCall.Encode)
		alloctest.CheckRoundTrip(t, body, DecodeBatch, Batch.Encode)
		alloctest.CheckRoundTrip(t, body, DecodeBatchReply, BatchReply.Encode)
		alloctest.CheckRoundTrip(t, body, DecodeExtendReply, ExtendReply.Encode)
		alloctest.CheckRoundTrip(t, body, DecodeLockReport, LockReport.Encode)
		alloctest.CheckRoundTrip(t, body, DecodeLockReportReply, LockReportReply.Encode)
		alloctest.CheckRoundTrip(t, body, DecodePolicyCall, PolicyCall.Encode)
		alloctest.CheckRoundTrip(t, body, DecodeDetachedPolicy, DetachedPolicy.Encode)
		alloctest.CheckRoundTrip(t, body, DecodeRecordCall, RecordCall.Encode)
		alloctest.CheckRoundTrip(t, body, DecodeRecordReply, RecordReply.Encode)
		alloctest.CheckRoundTrip(t, body, DecodeDeliveries, EncodeDeliveries)
		alloctest.CheckRoundTrip(t, body, DecodeSubscribeCall, SubscribeCall.Encode)
		alloctest.CheckRoundTrip(t, body, DecodeRosterCall, RosterCall.Encode)
		alloctest.CheckRoundTrip(t, body, DecodeRoster, Roster.Encode)
		alloctest.CheckRoundTrip(t, body, DecodeStartRaftCall, StartRaftCall.Encode)
	})
}
