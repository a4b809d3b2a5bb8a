package wire

// Limits shared by the messages and the state machine.
const (
	MaxFence        = 1<<53 - 1 // the highest fencing token; a JSON number holds it exactly
	MaxPredecessors = 64        // abandoned clusters that a new cluster remembers
)

// MaxReason is the maximum length in bytes of a human-readable explanation, such as the one in a
// CallRole reply.
const MaxReason = 512

// LeaderCall asks whether the receiver is the leader, and names the last leader and term that the
// caller knew. If the receiver knows of no newer leader, it delays its reply for a bounded time, in
// case one is elected.
type LeaderCall struct {
	LastLeader UUID      // the caller's previous leader; zero if none
	Term       uint64    // LastLeader's term
	Seen       SeenFence // the highest fencing token that the caller has received
}

// Encode returns the body of the call.
func (c LeaderCall) Encode() []byte {
	w := NewWriter()
	w.Array(5)
	w.UUID(c.LastLeader)
	w.Uint(c.Term)
	w.UUID(c.Seen.From.Cluster)
	w.UUID(c.Seen.From.ID)
	w.Uint(c.Seen.Fence)
	return w.Bytes()
}

// DecodeLeaderCall decodes a LeaderCall. It rejects a token above MaxFence.
func DecodeLeaderCall(body []byte) (LeaderCall, error) {
	r := NewReader(body)
	f := r.Fields("leader call", 5)
	c := LeaderCall{LastLeader: r.UUID(), Term: r.Uint(), Seen: SeenFence{From: Leadership{Cluster: r.UUID(), ID: r.UUID()}, Fence: r.Uint()}}
	f.End()
	if c.Seen.Fence > MaxFence {
		r.Fail("fence %d is greater than any valid fencing token", c.Seen.Fence)
	}
	return c, r.End()
}

// LeaderReply is the response to CallLeader and CallFindLeader.
type LeaderReply struct {
	Leads   bool
	Leader  UUID // zero when none is known
	Addr    string
	Term    uint64 // the leader's term, if Leads is set
	Applied uint64 // index of the last log entry that the responder applied
	// Cluster is the ID of the responder's cluster. Open is true if that cluster has formed, and Ended
	// if it has terminated. All three come from the responder's own log.
	Cluster     UUID
	Open, Ended bool

	// Leadership is a random ID for the responder's current term as leader (see the Leadership type).
	// It is zero if the responder isn't the leader, and in responses to CallFindLeader.
	Leadership UUID
	Durable    bool // voters keep their logs on disk
}

// EncodeLeaderReply returns the body of the reply.
func EncodeLeaderReply(a LeaderReply) []byte {
	w := NewWriter()
	w.Array(10)
	w.Bool(a.Leads)
	w.UUID(a.Leader)
	w.String(a.Addr)
	w.Uint(a.Term)
	w.Uint(a.Applied)
	w.UUID(a.Cluster)
	w.Bool(a.Open)
	w.Bool(a.Ended)
	w.UUID(a.Leadership)
	w.Bool(a.Durable)
	return w.Bytes()
}

// DecodeLeaderReply decodes a LeaderReply.
func DecodeLeaderReply(body []byte) (LeaderReply, error) {
	r := NewReader(body)
	f := r.Fields("leader reply", 10)
	a := LeaderReply{Leads: r.Bool(), Leader: r.UUID(), Addr: r.Text(MaxAddr), Term: r.Uint(), Applied: r.Uint()}
	a.Cluster = r.UUID()
	a.Open = r.Bool()
	a.Ended = r.Bool()
	a.Leadership = r.UUID()
	a.Durable = r.Bool()
	f.End()
	return a, r.End()
}

// ConfirmCall tells the leader of a forming cluster that one of the founding processes has
// permanently joined.
type ConfirmCall struct {
	Cluster, Server, Instance UUID
	Name                      string
	Clock                     int64  // the founder's wall clock, in µs since 1970
	Predecessors              []UUID // formed clusters that the founder abandoned, oldest first
}

// Encode returns the body of the call.
func (c ConfirmCall) Encode() []byte {
	w := NewWriter()
	w.Array(6)
	w.UUID(c.Cluster)
	w.UUID(c.Server)
	w.UUID(c.Instance)
	w.String(c.Name)
	w.Int(c.Clock)
	w.Array(len(c.Predecessors))
	for _, p := range c.Predecessors {
		w.UUID(p)
	}
	return w.Bytes()
}

// DecodeConfirmCall decodes the body of a CallConfirm.
func DecodeConfirmCall(body []byte) (ConfirmCall, error) {
	r := NewReader(body)
	f := r.Fields("confirmation", 6)
	c := ConfirmCall{Cluster: r.UUID(), Server: r.UUID(), Instance: r.UUID(), Name: r.Text(MaxName), Clock: r.Int()}
	for range r.Array(MaxPredecessors) {
		c.Predecessors = append(c.Predecessors, r.UUID())
	}
	f.End()
	return c, r.End()
}

// StartRaftCall instructs a process to start Raft for the given cluster. It includes the voters'
// addresses because a voter may have died before the receiver started, and the receiver can only
// prove a voter dead if it knows that voter's address.
type StartRaftCall struct {
	Cluster UUID
	Voters  map[UUID]Peer
}

// Encode returns the body of the call.
func (c StartRaftCall) Encode() []byte {
	w := NewWriter()
	w.UUID(c.Cluster)
	EncodePeers(w, c.Voters)
	return w.Bytes()
}

// DecodeStartRaftCall decodes the body of a CallStartRaft.
func DecodeStartRaftCall(body []byte) (StartRaftCall, error) {
	r := NewReader(body)
	c := StartRaftCall{Cluster: r.UUID(), Voters: DecodePeers(r)}
	return c, r.End()
}

// EncodeUUID encodes the body of CallLeave (the leaving server) or CallRelay (the target server).
func EncodeUUID(u UUID) []byte {
	w := NewWriter()
	w.UUID(u)
	return w.Bytes()
}

// DecodeUUID decodes a body that EncodeUUID wrote.
func DecodeUUID(body []byte) (UUID, error) {
	r := NewReader(body)
	u := r.UUID()
	return u, r.End()
}

// Query is a linearizable read.
type Query struct {
	Kind  QueryKind
	Key   string // the key to look up, for QueryGrant
	Fence uint64 // QueryGrant: the fencing token to look up; 0 matches any
}

// QueryKind is the type of a Query. The values are part of the protocol and must never be
// renumbered.
type QueryKind uint8

// Kinds of queries.
const (
	QueryGrant QueryKind = 1
	QueryStats QueryKind = 3
)

// Encode returns the body of the call.
func (q Query) Encode() []byte {
	w := NewWriter()
	w.Array(3)
	w.Uint(uint64(q.Kind))
	w.String(q.Key)
	w.Uint(q.Fence)
	return w.Bytes()
}

// DecodeQuery decodes the body of a CallQuery.
func DecodeQuery(body []byte) (Query, error) {
	r := NewReader(body)
	f := r.Fields("query", 3)
	kind := r.Uint()
	q := Query{Key: r.String(MaxKey), Fence: r.Uint()}
	f.End()
	if kind > 255 {
		r.Fail("query %d", kind)
	}
	q.Kind = QueryKind(kind)
	return q, r.End()
}

// DecodeAtMost reads an unsigned integer, and fails if it exceeds limit.
func DecodeAtMost(r *Reader, limit uint64) uint64 {
	v := r.Uint()
	if v > limit {
		r.Fail("number %d exceeds the limit of %d", v, limit)
		return 0
	}
	return v
}

// Detecting lost grants. If a voter's DataDir is restored from an old copy, it can vote for a
// candidate that is missing the same entries, electing a leader that lacks committed grants. That
// leader would grant held keys again, with lower tokens, while their holders still rely on them.
//
// To detect this, every process remembers the highest fencing token it has received, even after
// losing its session, and sends it in the first RPC on each new connection to a leader. If that
// token came from an earlier leader of this cluster but is higher than the counter that the current
// leader inherited, grants were lost, and the leader shuts down its own member. Renewals don't need
// to carry the token, because every token received on a connection comes from the same leader.
//
// Each leader also advances the token counter to its clock, which could hide the loss. The state
// therefore records the ranges that were skipped. A reported token in one of those ranges likewise
// proves that grants were lost.

// Leadership uniquely identifies one process's term as leader. The Raft term number isn't enough,
// because a voter restored from an old copy can win the same term twice.
type Leadership struct {
	Cluster UUID
	ID      UUID // chosen at random for each term as leader
}

// SeenFence is the highest fencing token that a process has received.
type SeenFence struct {
	Fence uint64     // 0 if the process hasn't received any
	From  Leadership // identifies the leader that the token was received from
}

// Selection is the body of CallHolders and CallInspect. It selects a single key or, if Prefix is
// true, all keys that start with the given string.
type Selection struct {
	Key    string
	Prefix bool
}

// Encode returns the body of the call.
func (s Selection) Encode() []byte {
	w := NewWriter()
	w.String(s.Key)
	w.Bool(s.Prefix)
	return w.Bytes()
}

// DecodeSelection decodes the result of Selection.Encode.
func DecodeSelection(body []byte) (Selection, error) {
	r := NewReader(body)
	s := Selection{Key: r.String(MaxKey), Prefix: r.Bool()}
	return s, r.End()
}
