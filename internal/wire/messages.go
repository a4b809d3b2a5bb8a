package wire

// Bounds that messages share with the state machine.
const (
	MaxFence        = 1<<53 - 1 // the greatest fence; a JSON number holds it exactly
	MaxPredecessors = 64        // ended clusters that a cluster remembers
)

// MaxReason bounds an explanatory text in a message, such as the reply to CallRole, in bytes.
const MaxReason = 512

// LeaderCall asks a process whether it is the leader. If the receiver knows no other leader than
// LastLeader in Term, it delays its reply for a limited time.
type LeaderCall struct {
	LastLeader UUID      // the last leader that the caller had; zero: none
	Term       uint64    // the term of LastLeader
	Seen       SeenFence // the greatest fence that the caller has received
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

// DecodeLeaderCall decodes a LeaderCall. It rejects a fence above MaxFence.
func DecodeLeaderCall(body []byte) (LeaderCall, error) {
	r := NewReader(body)
	f := r.Fields("leader call", 5)
	c := LeaderCall{LastLeader: r.UUID(), Term: r.Uint(), Seen: SeenFence{From: Leadership{Cluster: r.UUID(), ID: r.UUID()}, Fence: r.Uint()}}
	f.End()
	if c.Seen.Fence > MaxFence {
		r.Fail("fence %d, which no state machine can have given", c.Seen.Fence)
	}
	return c, r.End()
}

// LeaderReply answers CallLeader and CallFindLeader.
type LeaderReply struct {
	Leads       bool
	Leader      UUID // zero when none is known
	Addr        string
	Term        uint64 // the leader's term, if Leads is set
	Applied     uint64 // the answering server's own progress in the log
	Cluster     UUID   // Cluster, Open and Ended come from the answering server's log
	Open, Ended bool

	// Leadership and Cluster identify the leadership term that answers. Leadership is zero in answers
	// to CallFindLeader, and if Leads is false.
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

// ConfirmCall says that the sender has joined the cluster permanently.
type ConfirmCall struct {
	Cluster, Server, Instance UUID
	Name                      string
	Clock                     int64  // microseconds since 1970
	Predecessors              []UUID // see raftfsm.ConfirmFounder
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

// StartRaftCall asks a process to run Raft for Cluster. It lists the voters, because a voter may
// have died before the receiver started. Without its address the receiver could never prove that.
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
	Key   string // QueryGrant
	Fence uint64 // QueryGrant: the fence that the caller asks for; 0 means any
}

// QueryKind says what a Query asks. Values are part of the protocol: they are never renumbered.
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

// DecodeAtMost reads a number up to limit.
func DecodeAtMost(r *Reader, limit uint64) uint64 {
	v := r.Uint()
	if v > limit {
		r.Fail("number %d exceeds the limit of %d", v, limit)
		return 0
	}
	return v
}

// A leader can lack committed grants. This happens when a voter's DataDir was restored from an
// older copy: that voter votes for a candidate whose log has lost the same entries. Such a leader
// would grant held keys again, with smaller fences, while the holders still rely on their locks.
//
// Every process therefore keeps the greatest fence that it has received, also when its session is
// lost, and sends it in the first call on each new connection to a leader. A leader that took over
// with a smaller fence stops its member. Renewals do not carry the fence: as long as a connection
// lasts, all fences that arrive on it come from the same leader.
//
// Each leader raises the fences to its clock, and the state records the skipped fences. A process
// that has received a skipped fence also proves that grants were lost.

// Leadership identifies one leadership term of one process. The term's number is not enough: a
// voter that was restored from an older copy can win an election with a number that it has won
// before.
type Leadership struct {
	Cluster UUID
	ID      UUID // random
}

// SeenFence is the greatest fence that a process has received.
type SeenFence struct {
	Fence uint64     // 0: the process has received none
	From  Leadership // the leadership term that sent it
}

// Selection is the body of CallHolders and CallInspect. It selects Key, or with Prefix all keys
// that begin with Key.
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
