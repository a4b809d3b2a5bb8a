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
	keptSnapshots = 2      // the older is used if a crash damages the newest before it is recorded
	unfinished    = ".tmp" // raft.FileSnapshotStore's suffix for an incomplete snapshot
)

// FileSnapshots keeps snapshots in the folder "snapshots" of dir. A snapshot is written under
// another name, with a checksum, and renamed when it is complete. FileSnapshots removes the
// snapshots that an earlier process did not finish.
func FileSnapshots(dir string, logger hclog.Logger) (raft.SnapshotStore, error) {
	if logger == nil {
		logger = hclog.NewNullLogger()
	}
	folder := filepath.Join(dir, snapshotsDir)
	if err := os.MkdirAll(folder, dirMode); err != nil { // Raft would make it readable by all users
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

	mu      sync.Mutex      // held while a snapshot begins; guards writing
	writing map[string]bool // the folders of the unfinished snapshots that have a sink
}

// removeUnfinished removes the unfinished snapshots that have no sink.
func (s *fileSnapshots) removeUnfinished() error {
	entries, err := os.ReadDir(s.folder)
	for _, e := range entries {
		if folder := filepath.Join(s.folder, e.Name()); strings.HasSuffix(folder, unfinished) && !s.writing[folder] {
			err = errors.Join(err, os.RemoveAll(folder))
		}
	}
	return err
}

// Create restricts the new snapshot's files to their owner before any state is in them. They keep
// their mode from then on. Create first removes the remains of failed snapshots, so that they do
// not fill the disk. Such files remain if the process had no free file descriptor at the failure.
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
	folder string // the temporary folder, used until the snapshot is complete
}

// Close also removes the files of a snapshot that it could not complete. Raft does not cancel it.
func (s *fileSink) Close() error {
	defer s.end()
	err := s.SnapshotSink.Close()
	if err == nil && runtime.GOOS == "windows" { // Raft syncs its rename only on other systems
		err = syncDir(s.store.folder)
	}
	if err != nil {
		err = errors.Join(err, os.RemoveAll(s.folder))
	}
	return err
}

// Cancel also removes the files after a failed write, for example on a full disk. Raft's own Cancel
// then returns early; it leaves the state file open, which the garbage collector closes.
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
