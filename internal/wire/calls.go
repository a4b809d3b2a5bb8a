package wire

// Error codes in RPC replies. They must never be renumbered.
const (
	CallErrLimit      uint8 = 2 // a limit was exceeded; the error message identifies it
	CallErrServerGone uint8 = 3 // the target server is no longer at its address
)

// Kinds of RPCs (Call) and one-way messages (Msg). The values are part of the protocol and must
// never be renumbered. Kinds 22 and 29 are retired, and must not be reused.
const (
	// CallLeader checks whether the receiver is the leader and, if so, ties the connection to the
	// current Raft term. The request is a LeaderCall, and the reply a LeaderReply.
	CallLeader       uint8 = 1
	CallCreate       uint8 = 2  // sends a CreateSession and returns a SessionReply
	CallCloseSession uint8 = 3  // closes the session with the given ID
	CallQuery        uint8 = 4  // a linearizable read
	CallBootstrap    uint8 = 5  // carries a Bootstrap message while a cluster is forming
	CallConfirm      uint8 = 6  // tells a forming cluster's leader that the sender joined
	CallStartRaft    uint8 = 7  // instructs the receiver to start Raft, and returns its description
	CallLeave        uint8 = 8  // a departing voter asks the leader to remove it
	CallFindLeader   uint8 = 9  // asks which server the receiver believes is the leader
	CallRelay        uint8 = 25 // turns the connection into a relay to the given server
	CallRole         uint8 = 26 // returns a server's Raft role and any planned role change
	// CallWindow implements flow control. The caller reports how many operations it has sent. Once the
	// leader has proposed those operations, it replies with a new send window.
	CallWindow  uint8 = 28
	CallLocks   uint8 = 30 // streams all locks under a prefix, as MsgLocks
	CallHolders uint8 = 36 // returns a page of the grants for a Selection
	CallInspect uint8 = 37 // returns a page of holders and waiters for a Selection
	// CallClusterEnded reports that a cluster permanently lost its quorum, so that the receiver
	// abandons it.
	CallClusterEnded uint8 = 32
	CallLeaveNotice  uint8 = 33 // lists servers that will never vote or lead again
	CallMembers      uint8 = 34 // returns the leader's member list
	CallLog          uint8 = 35 // returns the position and voters of the receiver's Raft log
	CallOverview     uint8 = 40 // returns the leader's cluster overview for the dashboard
	CallKeys         uint8 = 41 // returns one page of keys for the dashboard
	CallLogWrite     uint8 = 42 // returns the receiver's diagnostics for the dashboard
	CallGrace        uint8 = 43 // returns why the leader isn't granting locks yet
	// CallConfirmReform tells the leader of a new cluster that an operator has confirmed that nothing
	// is running at the addresses it can't account for. Those addresses then no longer keep the
	// cluster from granting locks.
	CallConfirmReform uint8 = 44
	CallSplitBrain    uint8 = 45 // exchanges cluster summaries to resolve a split brain
	// CallEnd is sent when the last members leave. It asks the leader to terminate the cluster and
	// record a clean shutdown in the external store (the witness).
	CallEnd uint8 = 46
	// CallLease returns the time left on the leader's lease in the external store (the witness). The
	// request can ask the leader to write a heartbeat to that store first.
	CallLease uint8 = 47
	// CallTakeoverProbe returns the receiver's identity and cluster. A new cluster sends it to check
	// that the cluster it is about to replace isn't still running.
	CallTakeoverProbe uint8 = 48
	CallTryWitness    uint8 = 49 // the leader checks that a voter can write to the witness
	// CallStopping warns the leader that the sender is about to leave, so that the leader can promote
	// another process to voter in the sender's place ahead of time.
	CallStopping uint8 = 50
	// CallForeignPeer tells the leader that a process at a seed address belongs to another cluster.
	CallForeignPeer     uint8 = 51
	CallSchedulingDelay uint8 = 52 // returns how long the receiver waits for a CPU
	CallReport          uint8 = 53 // sends a process's lock call statistics for the dashboard
	// CallWorstKeys sends the next leader the dashboard's statistics on the most contended keys of the
	// last hour.
	CallWorstKeys uint8 = 54
	CallExtend    uint8 = 55 // sends an ExtendCall and returns an ExtendReply
	CallSubscribe uint8 = 56 // adds a watch to a shared connection; returns the leader's term
	CallRoster    uint8 = 57 // returns a key's holders, unless the caller's list is current
	CallJobs      uint8 = 58 // returns one page of jobs
	CallListKey   uint8 = 62 // streams one key's holders and waiters, as MsgLocks
	// CallFollowGrant looks up a revoked grant, as CallQuery does, and also has the leader send
	// MsgGrantEnded when that grant is released.
	CallFollowGrant uint8 = 63
	CallLockReport  uint8 = 65 // sends a LockReport and returns a LockReportReply
	CallPolicy      uint8 = 66 // sends a PolicyCall and returns the cluster's DetachedPolicy
	CallRecord      uint8 = 67 // sends a RecordCall and returns a RecordReply
	// CallGiveUpLocks ends the leader's wait for detached locks that it doesn't know, on an operator's
	// word. It fails if there is no such wait.
	CallGiveUpLocks uint8 = 68
	CallBatch       uint8 = 69 // sends a Batch of short calls and returns a BatchReply

	MsgAttach      uint8 = 16 // attaches a session to this connection; see Link.Attach
	MsgOps         uint8 = 17 // carries a batch of a session's operations to the leader
	MsgRenew       uint8 = 18 // requests a session renewal; see Link.Renew
	MsgOutcomes    uint8 = 19 // carries the outcomes of a session's requests
	MsgRenewed     uint8 = 20 // responds to MsgRenew; see Sink.Renewed
	MsgTermEnded   uint8 = 21 // the leader stepped down; the body is empty or a Successor
	MsgEvents      uint8 = 23 // carries events for a stream's watches (see Delivery)
	MsgEventsAck   uint8 = 24 // acknowledges one MsgEvents
	MsgLocks       uint8 = 31 // carries one page of a lock listing
	MsgUnsubscribe uint8 = 59 // cancels the watch with the given ID
	MsgGrantEnded  uint8 = 64 // reports that the grant with the given token was released
)
