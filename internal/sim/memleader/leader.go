// Package memleader is an in-process leader with no network or Raft. It applies commands directly
// to the real state machine, expires sessions and timers, and rejects deadlocks. Unlike a real
// leader it doesn't poll, so hours of virtual time are cheap.
//
// distlocktest.NewLocker connects through a Client. The session tests supply their own faulty
// links.
package memleader

import (
	"maps"
	"sync"
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
	"github.com/hashicorp/raft"
)

// Leader plays the role of every successive leader of one cluster.
type Leader struct {
	tb   testing.TB
	wake chan struct{} // cap 1; makes run recompute its next deadline
	stop chan struct{}
	wg   sync.WaitGroup

	// Mu guards the fields below. The caller must hold it for every method except Close, which lets a
	// link update its own state atomically with the call. Sinks and Applied run with Mu held.
	Mu       sync.Mutex
	FSM      *raftfsm.FSM
	Term     uint64
	Sessions map[uint64]*Session   // by ID
	Sinks    map[uint64]wire.Sink  // by session
	Applied  func(*raftfsm.Result) // optional; called before an entry's outcomes are delivered

	index      uint64
	elected    chan struct{}    // closed by Elect; nil while there is a leader
	timers     map[uint64]timer // by fencing token
	contention leader.Contention
	nextTick   time.Time // next contention check; zero if none is needed
}

// Session tracks a session's renewals.
type Session struct {
	TTL      time.Duration
	Last     time.Time
	Renewals uint64
}

// New returns the leader of a cluster that is still forming (see Open). The caller must call Close.
func New(tb testing.TB, ttl time.Duration) *Leader {
	l := &Leader{
		tb: tb, wake: make(chan struct{}, 1), stop: make(chan struct{}),
		FSM: raftfsm.New(), Term: 1, Sessions: map[uint64]*Session{}, Sinks: map[uint64]wire.Sink{},
	}
	l.Apply(raftfsm.InitCluster{Cluster: wire.NewUUID(), Expect: 1, Voters: 1, TTL: ttl.Milliseconds()})
	l.wg.Go(l.run) // exits on Close
	return l
}

// Close stops the leader's goroutine and waits for it to exit.
func (l *Leader) Close() {
	close(l.stop)
	l.wg.Wait()
}

// Open finishes forming the cluster, so that it accepts sessions.
func (l *Leader) Open() { l.OpenAbove(0) }

// OpenAbove is like Open, but fencing tokens start above floor as well as above the wall clock.
func (l *Leader) OpenAbove(floor uint64) {
	l.Apply(raftfsm.ConfirmFounder{
		Cluster: l.FSM.View().Cluster(), Server: wire.NewUUID(), Instance: wire.NewUUID(), Name: "founder",
		Clock: max(time.Now().UnixMicro(), int64(floor)),
	})
}

// Apply applies one command as a log entry, and delivers the outcomes.
func (l *Leader) Apply(cmd raftfsm.Command) raftfsm.Reply {
	l.index++
	e := raftfsm.Entry{Version: raftfsm.Version, Term: l.Term, Wall: time.Now().UnixMicro(), Commands: []raftfsm.Command{cmd}}
	res := l.FSM.Apply(&raft.Log{Index: l.index, Term: l.Term, Type: raft.LogCommand, Data: e.Encode()}).(*raftfsm.Result)
	if res.Err != nil {
		l.tb.Errorf("entry %d: %v", l.index, res.Err)
		return raftfsm.Reply{}
	}
	l.deliver(res)
	if len(res.Armed)+len(res.Disarmed) > 0 {
		l.syncTimers()
	}
	if len(res.Created) > 0 || l.nextTick.IsZero() && l.FSM.NeedsLeader() {
		base.Wake(l.wake)
	}
	if res.HasBacklog {
		l.Apply(raftfsm.Noop{})
	}
	return res.Replies[0]
}

func (l *Leader) deliver(res *raftfsm.Result) {
	if l.Applied != nil {
		l.Applied(res)
	}
	for _, o := range res.Outcomes {
		if sink := l.Sinks[o.Session]; sink != nil {
			sink.Outcomes(o.Session, []wire.Outcome{o.Outcome})
		}
	}
	for _, id := range res.Ended {
		if sink := l.Sinks[id]; sink != nil {
			wire.ReportEnded(sink, id)
		}
		delete(l.Sessions, id)
		delete(l.Sinks, id)
	}
}

// Depose leaves the cluster without a leader until Elect is called. Nothing expires in the
// meantime.
func (l *Leader) Depose() {
	if l.elected == nil {
		l.elected = make(chan struct{})
	}
	clear(l.Sinks)
}

// Election returns a channel that Elect closes, or nil while there is a leader.
func (l *Leader) Election() <-chan struct{} { return l.elected }

// Elect starts a new term after Depose. The new leader gives every session a full TTL.
func (l *Leader) Elect() {
	if l.elected == nil {
		return
	}
	close(l.elected)
	l.Term++
	l.elected = nil
	l.timers = nil
	for _, s := range l.Sessions {
		s.Last = time.Now()
		s.Renewals = 0
	}
	l.Apply(raftfsm.Noop{})
	l.syncTimers()
}

// Create creates a session that expires ttl after its last renewal.
func (l *Leader) Create(r wire.CreateSession, ttl time.Duration) wire.SessionReply {
	got := l.Apply(raftfsm.Create{CreateSession: r})
	reply := wire.SessionReply{Code: got.Code, Session: got.Session, Term: l.Term, Text: got.Text, TTL: ttl}
	switch s := l.Sessions[got.Session]; {
	case got.Code == wire.CodeNameTaken && s != nil:
		reply.Renewals = s.Renewals
	case got.Code == wire.CodeOK && s == nil:
		l.Sessions[got.Session] = &Session{TTL: ttl, Last: time.Now()}
	case got.Code == wire.CodeOK:
		s.Last = time.Now() // a resent CreateSession also renews the session
	}
	return reply
}

// Attach routes the session's outcomes to sink, and resends any unconfirmed revocations.
func (l *Leader) Attach(session uint64, sink wire.Sink) {
	l.Sinks[session] = sink
	for _, o := range l.FSM.View().Revoked(session) {
		sink.Outcomes(session, []wire.Outcome{o})
	}
}

// Detach stops the delivery of outcomes to sink.
func (l *Leader) Detach(sink wire.Sink) {
	maps.DeleteFunc(l.Sinks, func(_ uint64, s wire.Sink) bool { return s == sink })
}

// Submit applies the session's operations. It notifies sink if the session no longer exists.
func (l *Leader) Submit(session uint64, ops []wire.Op, sink wire.Sink) {
	if l.Apply(raftfsm.Ops{Session: session, Ops: ops}).Code == wire.CodeSessionEnded {
		wire.ReportEnded(sink, session)
	}
}

// Renew renews session and sends the reply to sink.
func (l *Leader) Renew(session, attempt uint64, sink wire.Sink) {
	var ttl time.Duration
	if s := l.Sessions[session]; s != nil {
		s.Last = time.Now()
		ttl = s.TTL
		s.Renewals++
	}
	sink.Renewed(session, attempt, ttl)
}
