package wire

// Error codes in RPC replies. They must never be renumbered.
const (
	CallErrLimit      uint8 = 2 // a limit was exceeded; the error message identifies it
	CallErrServerGone uint8 = 3 // the target server is no longer at its address
)

// Kinds of RPCs (Call) and one-way messages (Msg). An arrow in a comment means "request -> reply".
// The values are part of the protocol and must never be renumbered.
const (
	CallLeader       uint8 = 1  // LeaderCall -> LeaderReply; binds the connection to the term
	CallCreate       uint8 = 2  // CreateSession -> SessionReply
	CallCloseSession uint8 = 3  // closes the session with the given ID
	CallQuery        uint8 = 4  // a linearizable read
	CallBootstrap    uint8 = 5  // Bootstrap; exchanged by processes forming a cluster
	CallConfirm      uint8 = 6  // ConfirmCall; sent by a founder
	CallStartRaft    uint8 = 7  // StartRaftCall; the leader has the receiver start Raft
	CallLeave        uint8 = 8  // a departing voter requests its removal by the leader
	CallFindLeader   uint8 = 9  // -> LeaderReply with the leader that the receiver knows of
	CallWatch        uint8 = 22 // prefix -> term number; binds the connection to the watch
	CallRelay        uint8 = 25 // server; turns the connection into a relay to that server
	CallRole         uint8 = 26 // server, instance -> its Raft role and planned changes
	CallWindow       uint8 = 28 // operations sent -> send window, once they are proposed
	// 29 is reserved. A newly elected v0.1.0 leader still sends it, gets an error, and falls back to
	// waiting a full SessionTTL.
	CallLocks           uint8 = 30 // prefix -> all matching locks, streamed as MsgLocks
	CallHolders         uint8 = 36 // key or prefix -> a page of its grants
	CallInspect         uint8 = 37 // key or prefix -> a page of its holders and waiters
	CallClusterEnded    uint8 = 32 // a cluster lost quorum for good; the receiver abandons it
	CallLeaveNotice     uint8 = 33 // leave notice: servers that will never vote or lead again
	CallMembers         uint8 = 34 // -> the leader's member list
	CallLog             uint8 = 35 // -> the position and voters of the receiver's Raft log
	CallOverview        uint8 = 40 // -> the leader's view of the cluster, for the dashboard
	CallKeys            uint8 = 41 // prefix, after, limit, values -> one page of keys
	CallLogWrite        uint8 = 42 // -> duration of the receiver's slowest recent log write
	CallGrace           uint8 = 43 // whether to wait -> why the leader isn't granting locks yet
	CallConfirmReform   uint8 = 44 // Reform: no cluster runs at unaccounted-for addresses
	CallSplitBrain      uint8 = 45 // split brain: another cluster's status -> the receiver's
	CallEnd             uint8 = 46 // last members leaving: terminate and update the witness
	CallLease           uint8 = 47 // whether to heartbeat first -> leader's remaining lease
	CallTakeoverProbe   uint8 = 48 // pre-takeover probe -> receiver's identity and cluster
	CallTryWitness      uint8 = 49 // the leader checks that a voter can write to the witness
	CallStopping        uint8 = 50 // an instance is about to leave; reassign its vote now
	CallForeignPeer     uint8 = 51 // a member found a foreign process at a seed address
	CallSchedulingDelay uint8 = 52 // a slow leader queries a voter's scheduling lag
	CallReport          uint8 = 53 // the sender's lock call statistics, for the dashboard
	CallWorstKeys       uint8 = 54 // the last hour's WorstKeys, for the leader's successor
	CallExtend          uint8 = 55 // ExtendCall -> Code
	CallSubscribe       uint8 = 56 // SubscribeCall -> term number; makes the connection a stream
	CallRoster          uint8 = 57 // RosterCall -> Roster, or empty if the caller's is current
	CallJobs            uint8 = 58 // after, time -> one page of jobs
	CallListKey         uint8 = 62 // key -> its lock, streamed as MsgLocks
	CallFollowGrant     uint8 = 63 // like CallQuery for a revoked grant; MsgGrantEnded follows

	MsgAttach      uint8 = 16 // session
	MsgOps         uint8 = 17 // session, ops, and the list written by EncodeDetaches
	MsgRenew       uint8 = 18 // session, attempt
	MsgOutcomes    uint8 = 19 // session, outcomes
	MsgRenewed     uint8 = 20 // session, attempt, SessionTTL (0 if the session is gone)
	MsgTermEnded   uint8 = 21 // the leader stepped down; the body is empty or a Successor
	MsgEvents      uint8 = 23 // events; after CallSubscribe, a list of Delivery
	MsgEventsAck   uint8 = 24 // acknowledges one MsgEvents
	MsgLocks       uint8 = 31 // a page of a listing
	MsgUnsubscribe uint8 = 59 // ID of the watch to cancel
	MsgGrantEnded  uint8 = 64 // fencing token of the released grant
)
