package replica

import (
	"fmt"
	"io"

	"github.com/hashicorp/raft"
)

// Bug (hazards 14 and 15): Raft panics if the state machine panics or returns the wrong number of
// results. If Restore fails, Raft just logs the error and carries on with the old state.
//
// Workaround: any of these failures stops the replica permanently (see failStop.Poison).

// FSM wraps a state machine so that its failures stop the replica instead of crashing the process.
// Once the replica has stopped permanently, the state machine is no longer called. The response to
// each later entry is the error from Err, which callers must treat as an unknown outcome.
func (g *failStop) FSM(fsm raft.FSM) raft.BatchingFSM { return &failStopFSM{g: g, fsm: fsm} }

type failStopFSM struct {
	g   *failStop
	fsm raft.FSM
}

// try runs a state machine operation, unless the replica has already stopped. If the operation
// panics or fails, try stops the replica permanently.
func (f *failStopFSM) try(what string, do func() error) error {
	if err := f.g.Err(); err != nil {
		return err
	}
	if err := catchPanic(do); err != nil {
		f.g.Poison(fmt.Errorf("%w: %s: %w", ErrStateMachine, what, err))
		return f.g.Err()
	}
	return nil
}

func (f *failStopFSM) Apply(l *raft.Log) any {
	return f.ApplyBatch([]*raft.Log{l})[0]
}

func (f *failStopFSM) ApplyBatch(logs []*raft.Log) []any {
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

func (f *failStopFSM) apply(logs []*raft.Log) []any {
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

func (f *failStopFSM) Snapshot() (raft.FSMSnapshot, error) {
	var s raft.FSMSnapshot
	err := f.try("snapshot", func() (err error) {
		s, err = f.fsm.Snapshot()
		return err
	})
	if err != nil {
		return nil, err
	}
	return &failStopFSMSnapshot{f, s}, nil
}

func (f *failStopFSM) Restore(r io.ReadCloser) error {
	return f.try("restore a snapshot", func() error { return f.fsm.Restore(r) })
}

type failStopFSMSnapshot struct {
	f *failStopFSM
	s raft.FSMSnapshot
}

// Persist writes the snapshot to sink. A panic stops the replica permanently, but an error doesn't:
// errors come from the sink, and Raft retries the snapshot later.
func (s *failStopFSMSnapshot) Persist(sink raft.SnapshotSink) error {
	var err error
	stopped := s.f.try("write a snapshot", func() error {
		err = s.s.Persist(sink)
		return nil
	})
	if stopped != nil {
		return stopped
	}
	return err
}

func (s *failStopFSMSnapshot) Release() {
	// Ignore a panic: the snapshot is already written or cancelled, so nothing depends on it.
	_ = catchPanic(func() error { s.s.Release(); return nil })
}
