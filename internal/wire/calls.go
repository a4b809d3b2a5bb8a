package wire

// Error codes in replies to calls. They are never renumbered.
const (
	CallErrLimit      uint8 = 2 // a limit was exceeded; the error text names it
	CallErrServerGone uint8 = 3 // the target server is no longer at its address
)

// Kinds of calls and messages on a connection. The comments give "request -> reply". The values are
// part of the protocol and are never renumbered.
const (
	CallLeader       uint8 = 1  // LeaderCall -> LeaderReply; binds the connection to the term
	CallCreate       uint8 = 2  // CreateSession -> SessionReply
	CallCloseSession uint8 = 3  // session
	CallQuery        uint8 = 4  // a linearizable read
	CallBootstrap    uint8 = 5  // Bootstrap, a message of the processes that found a cluster
	CallConfirm      uint8 = 6  // ConfirmCall
	CallStartRaft    uint8 = 7  // the leader asks this process to run Raft
	CallLeave        uint8 = 8  // a leaving voter asks the leader to remove it
	CallFindLeader   uint8 = 9  // asks for the leader -> LeaderReply
	CallWatch        uint8 = 22 // prefix -> term number; binds the connection to the watch
	CallRelay        uint8 = 25 // server; the receiver then relays the connection to that server
	CallRole         uint8 = 26 // server, instance -> its Raft role and planned changes
	CallWindow       uint8 = 28 // operations sent -> send window, once they are proposed
	// 29 is reserved. A new leader of release v0.1.0 sends it, and waits a full SessionTTL because
	// it gets an error.
	CallLocks           uint8 = 30 // a prefix -> all its locks, by MsgLocks
	CallHolders         uint8 = 36 // key or prefix -> a page with its grants
	CallInspect         uint8 = 37 // key or prefix -> a page with its holders and waiters
	CallClusterEnded    uint8 = 32 // a cluster has lost its majority forever; the receiver gives it up
	CallGoodbye         uint8 = 33 // servers that will never vote or lead again
	CallMembers         uint8 = 34 // the leader's list of members
	CallLog             uint8 = 35 // asks for the position and the voters of the receiver's log
	CallOverview        uint8 = 40 // the leader's view of the cluster, for the dashboard
	CallKeys            uint8 = 41 // prefix, after, limit, values -> one page of keys
	CallLogWrite        uint8 = 42 // the duration of the receiver's slowest recent log write
	CallGrace           uint8 = 43 // whether to wait -> why the leader grants no locks yet
	CallConfirmReform   uint8 = 44 // Reform confirms that no cluster runs at the unaccounted addresses
	CallMeet            uint8 = 45 // facts about another cluster -> those about the receiver's cluster
	CallEnd             uint8 = 46 // the last processes leave: end the cluster, and tell the witness
	CallLease           uint8 = 47 // whether to beat first -> the rest of the leader's lease
	CallInquire         uint8 = 48 // before a takeover -> where the receiver runs, and its cluster
	CallTryWitness      uint8 = 49 // the leader asks a voter whether it can write to the witness
	CallStopping        uint8 = 50 // an instance that will leave soon, so its vote should move now
	CallForeignPeer     uint8 = 51 // a member has found a foreign process at a listed address
	CallSchedulingDelay uint8 = 52 // a slow leader asks how long a voter waits for a processor
	CallReport          uint8 = 53 // the lock calls of the sender, for the dashboard
	CallWorstKeys       uint8 = 54 // the leader's worst keys of the last hour, for its successor
	CallExtend          uint8 = 55 // ExtendCall -> Code
	CallSubscribe       uint8 = 56 // SubscribeCall -> term number; makes the connection a stream
	CallRoster          uint8 = 57 // RosterCall -> Roster, or nothing if the caller has it
	CallJobs            uint8 = 58 // after, time -> one page of jobs
	CallListKey         uint8 = 62 // a key -> its lock, by MsgLocks
	CallFollowGrant     uint8 = 63 // as CallQuery for a revoked grant; MsgGrantEnded follows

	MsgAttach      uint8 = 16 // session
	MsgOps         uint8 = 17 // session, ops, and the list of EncodeDetaches
	MsgRenew       uint8 = 18 // session, attempt
	MsgOutcomes    uint8 = 19 // session, outcomes
	MsgRenewed     uint8 = 20 // session, attempt, SessionTTL (0 if the session has ended)
	MsgTermEnded   uint8 = 21 // the sender is no longer the leader; empty, or Successor
	MsgEvents      uint8 = 23 // events; after CallSubscribe, a list of Delivery
	MsgEventsAck   uint8 = 24 // acknowledges one MsgEvents
	MsgLocks       uint8 = 31 // a page of a listing
	MsgUnsubscribe uint8 = 59 // the ID of a watch that has ended
	MsgGrantEnded  uint8 = 64 // fence
)
