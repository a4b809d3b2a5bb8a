package store

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

const (
	// keptSnapshots is the number of snapshots kept on disk. The older one is a fallback, in case a
	// crash damages the newest before RecordSnapshot has recorded it as complete.
	keptSnapshots = 2
	unfinished    = ".tmp" // raft.FileSnapshotStore's suffix for an incomplete snapshot
)

// FileSnapshots returns a store that keeps snapshots in dir's "snapshots" subdirectory. Each
// snapshot is checksummed, written under a temporary name, and renamed once complete. FileSnapshots
// removes any incomplete snapshots left by an earlier process.
func FileSnapshots(dir string, logger hclog.Logger) (raft.SnapshotStore, error) {
	if logger == nil {
		logger = hclog.NewNullLogger()
	}
	folder := filepath.Join(dir, snapshotsDir)
	if err := os.MkdirAll(folder, dirMode); err != nil { // Raft would create it world-readable
		return nil, dirError(dir, err)
	}
	s, err := raft.NewFileSnapshotStoreWithLogger(dir, keptSnapshots, logger)
	if err != nil {
		return nil, fmt.Errorf("DataDir %q: snapshots: %w", dir, err)
	}
	files := &fileSnapshots{FileSnapshotStore: s, folder: folder, writing: map[string]bool{}}
	if err := files.removeUnfinished(); err != nil {
		logger.Warn("unfinished snapshot not removed; it takes up disk space; check that DataDir is writable", "error", err)
	}
	return files, nil
}

// fileSnapshots wraps Raft's file store so that only the owner can read the files.
type fileSnapshots struct {
	*raft.FileSnapshotStore
	folder string

	mu      sync.Mutex      // held throughout Create; guards the map below
	writing map[string]bool // temporary directories of snapshots with an open sink
}

// removeUnfinished removes incomplete snapshots, except those still being written.
func (s *fileSnapshots) removeUnfinished() error {
	entries, err := os.ReadDir(s.folder)
	for _, e := range entries {
		if folder := filepath.Join(s.folder, e.Name()); strings.HasSuffix(folder, unfinished) && !s.writing[folder] {
			err = errors.Join(err, os.RemoveAll(folder))
		}
	}
	return err
}

// Create starts a snapshot. Its files are made accessible only to their owner before any state is
// written to them, and they keep that mode afterwards.
//
// Create first removes any files left by failed snapshots, so that they don't fill the disk. Such
// files remain when a snapshot fails while the process is out of file descriptors.
func (s *fileSnapshots) Create(version raft.SnapshotVersion, index, term uint64, conf raft.Configuration, confIndex uint64,
	trans raft.Transport) (raft.SnapshotSink, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.removeUnfinished(); err != nil {
		return nil, err
	}
	created, err := s.FileSnapshotStore.Create(version, index, term, conf, confIndex, trans)
	if err != nil {
		return nil, err
	}
	sink := &fileSink{created, s, filepath.Join(s.folder, created.ID()+unfinished)}
	s.writing[sink.folder] = true
	if err := s.restrictToOwner(sink.folder); err != nil {
		delete(s.writing, sink.folder)
		return nil, errors.Join(err, created.Cancel())
	}
	return sink, nil
}

// fileSink wraps Raft's sink so that a failed snapshot leaves no files.
type fileSink struct {
	raft.SnapshotSink
	store  *fileSnapshots
	folder string // the temporary directory, until the snapshot is complete
}

// Close completes the snapshot. If that fails, it removes the snapshot's files, because Raft
// doesn't call Cancel in that case.
func (s *fileSink) Close() error {
	defer s.end()
	err := s.SnapshotSink.Close()
	if err == nil && runtime.GOOS == "windows" { // Raft doesn't sync its rename on Windows
		err = syncDir(s.store.folder)
	}
	if err != nil {
		err = errors.Join(err, os.RemoveAll(s.folder))
	}
	return err
}

// Cancel discards the snapshot, and removes its files even after a failed write, for example on a
// full disk. In that case Raft's own Cancel returns early and leaves the state file open, for the
// garbage collector to close.
func (s *fileSink) Cancel() error {
	defer s.end()
	return errors.Join(s.SnapshotSink.Cancel(), os.RemoveAll(s.folder))
}

func (s *fileSink) end() {
	s.store.mu.Lock()
	defer s.store.mu.Unlock()
	delete(s.store.writing, s.folder)
}

func (s *fileSnapshots) restrictToOwner(folder string) error {
	if err := os.Chmod(folder, dirMode); err != nil {
		return err
	}
	files, err := os.ReadDir(folder)
	if err != nil {
		return err
	}
	for _, f := range files {
		if err := os.Chmod(filepath.Join(folder, f.Name()), fileMode); err != nil {
			return err
		}
	}
	return nil
}
