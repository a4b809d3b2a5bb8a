package replica

import (
	"bytes"
	"io"

	"github.com/godistlock/distlock/internal/replica/store"
	"github.com/hashicorp/raft"
)

// Bug (hazard 32): NewRaft skips a snapshot it can't read, and starts from an older one or from
// none. The server is then missing entries that it acknowledged, but still votes.
//
// Workaround: we record each completed snapshot's index in the log store, and store.CheckSnapshots
// refuses to start if that snapshot is missing.

// Snapshots wraps a snapshot store so that a hung disk can't delay shutdown: once the failStop has
// stopped permanently, every call returns immediately. The store's errors are passed to Raft, which
// logs them and takes another snapshot later. Calls have no timeout, because a large snapshot can
// take a long time.
func (g *failStop) Snapshots(s raft.SnapshotStore) raft.SnapshotStore {
	return &failStopSnapshots{g, s, make(chan struct{}, 1)}
}

type failStopSnapshots struct {
	g *failStop
	s raft.SnapshotStore

	// recording serializes calls to store.RecordSnapshot, since Raft may finish a local snapshot while
	// installing one from the leader. It is a channel because blocking on a mutex stalls virtual time
	// in tests.
	recording chan struct{}
}

// interruptible runs op and returns its result. If the failStop stops first, interruptible returns
// the reason for the stop without waiting for op.
func interruptible[T any](g *failStop, op func() (T, error)) (T, error) {
	var none, v T
	if err := g.Err(); err != nil {
		return none, err
	}
	if !g.begin() {
		return none, g.Err()
	}
	done := make(chan error, 1)
	g.cfg.Spawner.Go(func() { // exits when the disk responds; Close waits for it
		err := catchPanic(func() (err error) {
			v, err = op()
			return err
		})
		g.finish()
		done <- err
	})
	select {
	case err := <-done:
		return v, err
	case <-g.dead:
		return none, g.err
	}
}

func (s *failStopSnapshots) Create(version raft.SnapshotVersion, index, term uint64, conf raft.Configuration, confIndex uint64,
	trans raft.Transport) (raft.SnapshotSink, error) {
	sink, err := interruptible(s.g, func() (raft.SnapshotSink, error) {
		return s.s.Create(version, index, term, conf, confIndex, trans)
	})
	if err != nil {
		return nil, err
	}
	return &failStopSink{s, sink, sink.ID(), index}, nil
}

func (s *failStopSnapshots) List() ([]*raft.SnapshotMeta, error) { return interruptible(s.g, s.s.List) }

func (s *failStopSnapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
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
	return o.meta, &failStopReader{s.g, o.r}, nil
}

type failStopSink struct {
	store *failStopSnapshots
	sink  raft.SnapshotSink
	id    string
	index uint64
}

func (s *failStopSink) ID() string { return s.id }

func (s *failStopSink) Write(p []byte) (int, error) {
	own := bytes.Clone(p) // the caller may reuse p while an abandoned write still runs
	return interruptible(s.store.g, func() (int, error) { return s.sink.Write(own) })
}

// Close completes the snapshot and then records its index in the log store.
//
// Invariant: the snapshot and its recorded index are both durable before Close returns, and
// therefore before Raft deletes the entries that the snapshot replaces or acknowledges the snapshot
// to the leader. Otherwise, a restart couldn't detect that the only local copy of those entries had
// been lost.
func (s *failStopSink) Close() error {
	if err := s.end(s.sink.Close); err != nil {
		return err
	}
	s.store.recording <- struct{}{}
	defer func() { <-s.store.recording }()
	return store.RecordSnapshot(s.store.g, s.index)
}

func (s *failStopSink) Cancel() error { return s.end(s.sink.Cancel) }

func (s *failStopSink) end(f func() error) error {
	_, err := interruptible(s.store.g, func() (struct{}, error) { return struct{}{}, f() })
	return err
}

type failStopReader struct {
	g *failStop
	r io.ReadCloser
}

func (r *failStopReader) Read(p []byte) (int, error) {
	own := make([]byte, len(p)) // the caller may reuse p while an abandoned read still runs
	n, err := interruptible(r.g, func() (int, error) { return r.r.Read(own) })
	return copy(p, own[:n]), err
}

func (r *failStopReader) Close() error { return r.r.Close() }
