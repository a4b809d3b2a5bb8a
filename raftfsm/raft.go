package raftfsm

import (
	"errors"
	"fmt"
	"io"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"github.com/godistlock/distlock/internal/wire"
	"github.com/hashicorp/raft"
)

// ErrBroken is reported in every result after a panic in this package. Since the state may be
// inconsistent, the FSM stops applying entries and taking snapshots, and views show only
// cluster-wide values such as the cluster ID. The process must leave the cluster.
var ErrBroken = errors.New("the lock state machine is broken")

// FSM adapts the state machine to hashicorp/raft. Apply and ApplyBatch return *Result values.
type FSM struct {
	observe    func(*Result) // the OnResult callback; set before raft starts
	restored   func(error)   // the OnRestore callback; set before raft starts
	reader     *wire.Reader  // used by the applying goroutine only
	maxVersion uint64        // newest format accepted; set before raft starts

	bindings atomic.Pointer[Bindings] // copy of m.bindings for lock-free reads; set with mu held

	// mu guards m, view, broken and watch. It is held for an entire batch, so a View never sees a
	// partially applied batch.
	mu     sync.Mutex
	m      *machine
	view   *View // cached View of the current state, or nil
	broken error
	watch  bool // true if Result.Events should be filled in; set by Watch

	waiting, requests, sessions atomic.Int64 // current counts, for lock-free reads
	memory                      atomic.Int64 // returned in Size.Memory
	durable                     atomic.Bool  // returned in Size.Durable
	logged                      atomic.Int64 // total bytes of all applied entries
	saved                       atomic.Pointer[savedSize]
	// needsMonitoring is true while there are requests that the leader must watch: nested ones, which
	// can deadlock, or starving ones, whose priority must time out. NeedsLeader returns it.
	needsMonitoring atomic.Bool
}

var (
	_ raft.BatchingFSM = (*FSM)(nil)
	_ raft.FSMSnapshot = (*snapshot)(nil)
)

// New returns the state machine for a cluster that has not been bootstrapped.
func New() *FSM {
	f := &FSM{m: newMachine(), reader: wire.NewStrictReader(nil), maxVersion: Version}
	f.saved.Store(&savedSize{})
	return f
}

// OnResult registers a callback for the result of every command entry. The callback runs in log
// order, on the applying goroutine, before Apply returns. A View taken in the callback may include
// later entries of the same batch. Call OnResult before raft starts.
func (f *FSM) OnResult(observe func(*Result)) { f.observe = observe }

// Watch enables or disables Result.Events, starting with the next entry.
func (f *FSM) Watch(on bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.watch = on
}

// OnRestore registers a callback that runs on the applying goroutine after each Restore. A nil
// error means that the snapshot replaced the state. Restores are not reported to the OnResult
// callback. After an error the state is unchanged and the process must leave the cluster, because
// raft only logs the error and the process would never catch up. Call OnRestore before raft starts.
func (f *FSM) OnRestore(restored func(error)) { f.restored = restored }

// View returns the state as of the last batch, in constant time. It is safe for concurrent use.
func (f *FSM) View() *View {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.view == nil {
		f.view = &View{f.m.freeze()}
	}
	return f.view
}

// Preview returns the state that would result from applying those of the given entries that f
// hasn't applied yet. It doesn't change f, and stops at an entry that it can't apply.
func (f *FSM) Preview(logs []*raft.Log) *View {
	c := f.copy()
	view := c.View()
	for _, l := range logs {
		if l.Type != raft.LogCommand || l.Index <= view.Index() {
			continue
		}
		if c.applyOne(l).Err != nil {
			break
		}
		view = c.View()
	}
	return view
}

// copy returns an independent FSM with f's state, and without its callbacks.
func (f *FSM) copy() *FSM {
	f.mu.Lock()
	defer f.mu.Unlock()
	c := New()
	c.m.state = f.m.freeze()
	c.m.gen, c.broken = f.m.gen, f.broken
	return c
}

// Session looks up a live session in the current state. Prefer it to taking a View after every log
// entry, since each View forces later entries to copy the records that they modify.
func (f *FSM) Session(id uint64) (SessionInfo, bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if ses := f.m.session(id); ses != nil {
		return ses.info(), true
	}
	return SessionInfo{}, false
}

// SessionTTL returns two durations: the cluster's configured SessionTTL, and how long a session can
// go unrenewed before the leader may expire it. They differ if the last SetTTL lowered the TTL.
// Both are 0 before bootstrap.
func (f *FSM) SessionTTL() (ttl, expiry time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	ms := func(n int64) time.Duration { return time.Duration(n) * time.Millisecond }
	return ms(f.m.ttl), ms(max(f.m.ttl, f.m.previousTTL))
}

// LeaseNeed is the part of the state that a leader compares with its lease before serving requests.
// The lease comes from the witness, an external store.
type LeaseNeed struct {
	Cluster       wire.UUID
	LastFence     uint64
	SessionTTL    time.Duration
	InGracePeriod bool
}

// NeedsLease reports whether the leader currently needs a lease from the witness, and returns the
// values to check that lease against. It is cheaper than taking a View after every log entry.
func (f *FSM) NeedsLease() (LeaseNeed, bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	m := f.m
	return LeaseNeed{m.cluster, m.fence, time.Duration(m.ttl) * time.Millisecond, m.gracePeriod}, m.witnessed && !m.cluster.IsZero()
}

// Bindings returns the mapping from server IDs to certificate names, as of the last applied batch
// or restore. It is lock-free because every network stream calls it frequently. If the pointer is
// unchanged, so is the mapping.
func (f *FSM) Bindings() *Bindings { return f.bindings.Load() }

// Apply applies one entry.
func (f *FSM) Apply(l *raft.Log) any { return f.ApplyBatch([]*raft.Log{l})[0] }

// ApplyBatch applies entries in order. Raft configuration entries are ignored and yield nil.
func (f *FSM) ApplyBatch(logs []*raft.Log) []any {
	answers := make([]any, len(logs))
	f.applyAll(logs, answers)
	if f.observe != nil {
		for _, a := range answers {
			if res, ok := a.(*Result); ok {
				f.observe(res)
			}
		}
	}
	return answers
}

func (f *FSM) applyAll(logs []*raft.Log, answers []any) {
	f.mu.Lock()
	defer f.mu.Unlock()
	defer f.publishSize()
	for i, l := range logs {
		if l.Type == raft.LogCommand {
			f.logged.Add(int64(len(l.Data)))
			answers[i] = f.applyOne(l)
		}
	}
	f.bindings.Store(f.m.bindings)
}

func (f *FSM) applyOne(l *raft.Log) (res *Result) {
	if f.broken != nil {
		return &Result{Index: l.Index, Term: l.Term, Err: f.broken}
	}
	f.reader.Reset(l.Data)
	defer f.reader.Reset(nil) // lets the garbage collector free the entry
	e, err := decodeEntry(f.reader, f.maxVersion)
	if err != nil {
		return &Result{Index: l.Index, Term: l.Term, Err: fmt.Errorf("entry %d of term %d: %w", l.Index, l.Term, err)}
	}
	defer func() { // a panic on raft's goroutine would crash the application
		if p := recover(); p != nil {
			f.broken = fmt.Errorf("%w: entry %d of term %d: %v\n%s", ErrBroken, l.Index, l.Term, p, debug.Stack())
			// Discard the trees. They may be inconsistent, so a View could return wrong results or panic.
			f.m.trees = newState().trees
			f.m.holders = 0
			f.m.tally = tally{}
			clear(f.m.recent[:])
			clear(f.m.recentRequests[:])
			res = &Result{Index: l.Index, Term: l.Term, Err: f.broken}
		}
	}()
	f.view = nil
	f.m.watched = f.watch
	return f.m.apply(l.Index, l.Term, e)
}

// Snapshot returns the current state in constant time. Persist can run concurrently with Apply.
func (f *FSM) Snapshot() (raft.FSMSnapshot, error) {
	f.mu.Lock()
	broken := f.broken
	logged := f.logged.Load()
	f.mu.Unlock()
	if broken != nil {
		return nil, broken
	}
	return &snapshot{f, f.View(), logged}, nil
}

// Restore replaces the state with a snapshot. If it returns an error, the state is unchanged.
func (f *FSM) Restore(rc io.ReadCloser) error {
	in := &byteCounter{Reader: rc}
	s, err := readSnapshot(in, f.maxVersion)
	err = errors.Join(err, rc.Close())
	if err != nil {
		err = fmt.Errorf("restore locks: %w", err)
	} else {
		f.replace(s, in.n)
	}
	if f.restored != nil {
		f.restored(err)
	}
	return err
}

// replace installs s as the current state. size is the length in bytes of the snapshot it came
// from.
func (f *FSM) replace(s state, size int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.m = &machine{state: s}
	f.view = nil
	f.broken = nil
	f.bindings.Store(s.bindings)
	f.publishSize()
	f.recordSnapshotSize(&f.m.state, size, f.logged.Load())
}

// snapshot implements raft.FSMSnapshot for a View.
type snapshot struct {
	fsm    *FSM
	view   *View
	logged int64 // total bytes of log entries applied when the snapshot was taken
}

func (s *snapshot) Persist(sink raft.SnapshotSink) error {
	out := &byteCounter{Writer: sink}
	if err := s.view.WriteSnapshot(out); err != nil {
		return errors.Join(fmt.Errorf("save locks: %w", err), sink.Cancel())
	}
	s.fsm.recordSnapshotSize(&s.view.s, out.n, s.logged)
	return sink.Close()
}

func (s *snapshot) Release() {}
