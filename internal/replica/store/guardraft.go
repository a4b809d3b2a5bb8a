package store

import (
	"bytes"
	"fmt"
	"io"

	"github.com/hashicorp/raft"
)

// FSM wraps fsm for Raft. Three failures poison g: a panic, a result of the wrong length (Raft
// would panic), and a failed Restore (Raft would log it and continue with the old state). After g
// is poisoned or released, fsm is no longer called. Further entries get g's error as their
// response, which means an unknown outcome.
func (g *FailStop) FSM(fsm raft.FSM) raft.BatchingFSM { return &guardedFSM{g: g, fsm: fsm} }

type guardedFSM struct {
	g   *FailStop
	fsm raft.FSM
}

// try runs do unless the guard has stopped, and poisons the guard if do panics or fails.
func (f *guardedFSM) try(what string, do func() error) error {
	if err := f.g.Err(); err != nil {
		return err
	}
	if err := catchPanic(do); err != nil {
		f.g.Poison(fmt.Errorf("%w: %s: %w", ErrStateMachine, what, err))
		return f.g.Err()
	}
	return nil
}

func (f *guardedFSM) Apply(l *raft.Log) any {
	return f.ApplyBatch([]*raft.Log{l})[0]
}

func (f *guardedFSM) ApplyBatch(logs []*raft.Log) []any {
	var out []any
	err := f.try("apply", func() error {
		out = f.apply(logs)
		if len(out) != len(logs) {
			return fmt.Errorf("%d results for %d entries", len(out), len(logs))
		}
		return nil
	})
	if err == nil {
		return out
	}
	out = make([]any, len(logs))
	for i := range out {
		out[i] = err
	}
	return out
}

func (f *guardedFSM) apply(logs []*raft.Log) []any {
	if b, ok := f.fsm.(raft.BatchingFSM); ok {
		return b.ApplyBatch(logs)
	}
	out := make([]any, len(logs))
	for i, l := range logs {
		if l.Type == raft.LogCommand {
			out[i] = f.fsm.Apply(l)
		}
	}
	return out
}

func (f *guardedFSM) Snapshot() (raft.FSMSnapshot, error) {
	var s raft.FSMSnapshot
	err := f.try("snapshot", func() (err error) {
		s, err = f.fsm.Snapshot()
		return err
	})
	if err != nil {
		return nil, err
	}
	return &guardedFSMSnapshot{f, s}, nil
}

func (f *guardedFSM) Restore(r io.ReadCloser) error {
	return f.try("restore a snapshot", func() error { return f.fsm.Restore(r) })
}

type guardedFSMSnapshot struct {
	f *guardedFSM
	s raft.FSMSnapshot
}

// Persist poisons the guard only on a panic. Errors come from the sink, and Raft retries later.
func (s *guardedFSMSnapshot) Persist(sink raft.SnapshotSink) error {
	var err error
	if perr := s.f.try("write a snapshot", func() error {
		err = s.s.Persist(sink)
		return nil
	}); perr != nil {
		return perr
	}
	return err
}

func (s *guardedFSMSnapshot) Release() {
	// Ignore a panic: the snapshot is written or cancelled, so nothing depends on it.
	_ = catchPanic(func() error { s.s.Release(); return nil })
}

// Snapshots returns s for Raft's use. Each call returns at once when g is poisoned or released, so
// that a disk that hangs can't delay a shutdown. Raft logs the errors of s and takes another
// snapshot later. No call has a time limit: a large snapshot may take long.
//
// The index of each complete snapshot is recorded in g's store. CheckSnapshots reads it at the next
// start.
func (g *FailStop) Snapshots(s raft.SnapshotStore) raft.SnapshotStore {
	return &guardedSnapshots{g, s, make(chan struct{}, 1)}
}

type guardedSnapshots struct {
	g *FailStop
	s raft.SnapshotStore

	// recording is a lock around recordSnapshot: Raft may finish a snapshot of its own while it
	// installs one from the leader. It is a channel because waiting for a mutex stops the virtual
	// time of tests.
	recording chan struct{}
}

// interruptible runs op and returns its result. If g stops first, it returns g's error at once.
func interruptible[T any](g *FailStop, op func() (T, error)) (T, error) {
	var none, v T
	if err := g.Err(); err != nil {
		return none, err
	}
	if !g.begin() {
		return none, g.Err()
	}
	done := make(chan error, 1)
	go func() { // ends when the disk answers; Close waits for it
		err := catchPanic(func() (err error) {
			v, err = op()
			return err
		})
		g.finish()
		done <- err
	}()
	select {
	case err := <-done:
		return v, err
	case <-g.dead:
		return none, g.err
	}
}

func (s *guardedSnapshots) Create(version raft.SnapshotVersion, index, term uint64, conf raft.Configuration, confIndex uint64,
	trans raft.Transport) (raft.SnapshotSink, error) {
	sink, err := interruptible(s.g, func() (raft.SnapshotSink, error) {
		return s.s.Create(version, index, term, conf, confIndex, trans)
	})
	if err != nil {
		return nil, err
	}
	return &guardedSink{s, sink, sink.ID(), index}, nil
}

func (s *guardedSnapshots) List() ([]*raft.SnapshotMeta, error) { return interruptible(s.g, s.s.List) }

func (s *guardedSnapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	type opened struct {
		meta *raft.SnapshotMeta
		r    io.ReadCloser
	}
	o, err := interruptible(s.g, func() (o opened, err error) {
		o.meta, o.r, err = s.s.Open(id)
		return o, err
	})
	if err != nil {
		return nil, nil, err
	}
	return o.meta, &guardedReader{s.g, o.r}, nil
}

type guardedSink struct {
	store *guardedSnapshots
	sink  raft.SnapshotSink
	id    string
	index uint64
}

func (s *guardedSink) ID() string { return s.id }

func (s *guardedSink) Write(p []byte) (int, error) {
	own := bytes.Clone(p) // the caller may reuse p while an abandoned write still runs
	return interruptible(s.store.g, func() (int, error) { return s.sink.Write(own) })
}

// Close completes the snapshot and then records its index. Both are durable before Raft deletes the
// log entries that the snapshot replaces, or tells the leader that it has installed the snapshot.
func (s *guardedSink) Close() error {
	if err := s.end(s.sink.Close); err != nil {
		return err
	}
	s.store.recording <- struct{}{}
	defer func() { <-s.store.recording }()
	return recordSnapshot(s.store.g, s.index)
}

func (s *guardedSink) Cancel() error { return s.end(s.sink.Cancel) }

func (s *guardedSink) end(f func() error) error {
	_, err := interruptible(s.store.g, func() (struct{}, error) { return struct{}{}, f() })
	return err
}

type guardedReader struct {
	g *FailStop
	r io.ReadCloser
}

func (r *guardedReader) Read(p []byte) (int, error) {
	own := make([]byte, len(p)) // the caller may reuse p while an abandoned read still runs
	n, err := interruptible(r.g, func() (int, error) { return r.r.Read(own) })
	return copy(p, own[:n]), err
}

func (r *guardedReader) Close() error { return r.r.Close() }
