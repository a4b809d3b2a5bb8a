package state

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/metrics"
	"github.com/godistlock/distlock/internal/replica"
	"github.com/godistlock/distlock/internal/transport/mux"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
)

// stopTimeout bounds the wait in Stop, because a hanging disk can block a goroutine.
const stopTimeout = 5 * time.Second

// Local is the state that the parts of a node share. It is safe for concurrent use.
type Local struct {
	// These fields do not change after node.Start.
	Config  Config
	Logger  *slog.Logger
	Mux     *mux.Mux
	Gossip  *gossip.Gossip
	Started uint64          // start time of this process, as in gossip.Meta
	Ctx     context.Context // ends with Stop
	// OnNotice receives the results that open the cluster or have notices. It must not block.
	OnNotice func(*raftfsm.Result)

	// Only bootstrap.Driver writes these two. They are nil while this process runs no Raft.
	Replica atomic.Pointer[replica.Replica]
	FSM     atomic.Pointer[raftfsm.FSM] // set before the replica opens its first stream

	// Only the node's leadership loop writes these three.
	Term        atomic.Pointer[leader.Term] // nil while this process is not the leader
	Unreachable atomic.Bool                 // other processes cannot connect to this one
	Exhausted   atomic.Bool                 // this process is unreachable, or was recently

	Failed          atomic.Bool // Fail was called
	MayGo           atomic.Bool // Leave no longer waits for the leader, so Raft is about to stop
	IdentityChecked atomic.Bool // no other process was found that uses the stored server ID
	Leaving         atomic.Bool // this process is leaving
	Transferring    atomic.Bool // a leadership transfer is in progress; no term may begin
	DiskHangs       atomic.Bool // the disk hangs, and Raft's state may be stale; no term may begin

	LogWrites metrics.Timer // of all replicas that this process has run

	Goodbyes      IDSet // servers that will never vote again
	EndedClusters IDSet // clusters that this process has forgotten

	session      atomic.Pointer[attachedSession] // nil if there is none
	failure      atomic.Pointer[error]           // nil until Fail is called
	ttl          receivedTTL
	campaigning  atomic.Bool // an early campaign is pending
	announcer    *announcer
	leaveCh      chan struct{} // closed by BeginLeave
	cancel       context.CancelFunc
	wg           sync.WaitGroup // the goroutines of Go
	failOnce     sync.Once
	unusableOnce sync.Once // writes why the DataDir must not be used again

	mu           sync.Mutex // guards the fields below
	ident        Identity
	graceSince   time.Time     // when the founders of the cluster had gathered
	otherKind    wire.UUID     // the cluster that CheckDurability last warned of
	leaderLost   time.Time     // when the session lost the leader; zero while it is connected
	majorityGone time.Time     // when the loss of the majority was proven; zero if it was not
	changed      chan struct{} // closed and replaced by Notify
	closed       bool
}

// New returns the state of a process that knows no cluster. The caller sets Mux and Gossip.
func New(cfg Config) *Local {
	if cfg.SessionTTL == 0 {
		cfg.SessionTTL = wire.MaxHeldFor
	}
	cfg.SessionTTL = cfg.SessionTTL.Truncate(time.Millisecond) // as it is sent and committed
	st := &Local{
		Config: cfg, Logger: cfg.Logger, Started: gossip.Millis(cfg.Hooks.Now()),
		changed: make(chan struct{}), leaveCh: make(chan struct{}),
	}
	st.Ctx, st.cancel = context.WithCancel(context.Background())
	st.announcer = newAnnouncer(st.Meta, func(m gossip.Meta) { st.Gossip.Update(m) })
	return st
}

// Announce publishes this process's current role by gossip.
func (st *Local) Announce() { st.announcer.announce() }

// BeginLeave marks this process as leaving. It reports whether this is the first call.
func (st *Local) BeginLeave() bool {
	if st.Leaving.Swap(true) {
		return false
	}
	st.SetLeaderLost(time.Now()) // the session has ended, so only Raft knows the leader now
	close(st.leaveCh)
	st.Announce()
	return true
}

// LeaveBegun returns a channel that BeginLeave closes.
func (st *Local) LeaveBegun() <-chan struct{} { return st.leaveCh }

// Notify wakes all goroutines that wait on Changed.
func (st *Local) Notify() {
	st.mu.Lock()
	defer st.mu.Unlock()
	close(st.changed)
	st.changed = make(chan struct{})
}

// Changed returns a channel that is closed at the next change of leader, role or cluster state.
func (st *Local) Changed() <-chan struct{} {
	st.mu.Lock()
	defer st.mu.Unlock()
	return st.changed
}

// Stop ends Ctx and waits for the goroutines of Go. It gives up if a disk hangs.
func (st *Local) Stop() error {
	st.mu.Lock()
	st.closed = true
	st.mu.Unlock()
	st.cancel()
	gone := make(chan struct{})
	go func() { // ends with the goroutines of Go
		st.wg.Wait()
		close(gone)
	}()
	t := time.NewTimer(stopTimeout)
	defer t.Stop()
	select {
	case <-gone:
		return nil
	case <-t.C:
		return fmt.Errorf("this member has not stopped within %s: the disk under %q hangs", stopTimeout, st.Config.Dir)
	}
}

// Go runs f on a goroutine that Stop waits for. Once Stop has begun, it only returns false.
func (st *Local) Go(f func()) bool {
	st.mu.Lock()
	defer st.mu.Unlock()
	if st.closed {
		return false
	}
	st.wg.Go(f)
	return true
}
