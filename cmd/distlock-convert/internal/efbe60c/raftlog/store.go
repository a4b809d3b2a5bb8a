// Code generated from internal/raftlog/store.go of commit efbe60c. DO NOT EDIT.

package raftlog

import "fmt"

// Names of the files in a DataDir. Files beside them mean that the directory is not ours.
const (
	logFile      = "raft.db"
	identityFile = "identity"
	lockFileName = "distlock.lock"
	snapshotsDir = "snapshots" // named by raft.FileSnapshotStore
	newSuffix    = ".new"      // of a file that is being written and will be renamed
)

// Bounds of one log entry as it is read from a disk.
const (
	maxEntryData       = 64 << 20
	maxEntryExtensions = 1 << 20
)

// RefusedError says that a store was asked for something that would break its order, or that no Raft of ours writes. Nothing was done and
// the store is sound.
type RefusedError struct{ Reason string }

func (e *RefusedError) Error() string { return "refused: " + e.Reason }

func refuse(format string, args ...any) error {
	return &RefusedError{Reason: fmt.Sprintf(format, args...)}
}

// span is the indexes of a contiguous log; the zero span is an empty log.
type span struct{ first, last uint64 }

func (s span) empty() bool { return s.last == 0 }
