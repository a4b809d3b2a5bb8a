package store

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/hashicorp/raft"
)

// Store holds a Raft log and the stable values (term and vote). The log is always contiguous from
// FirstIndex to LastIndex, even after a crash. That makes Store a raft.MonotonicLogStore, which
// Raft empties after installing a snapshot.
//
// Reading a missing stable key returns ErrNotFound.
//
// Invariant: the stored candidate, if any, belongs to the stored vote term. Raft saves a vote in
// two steps, first the term and then the candidate, so a Store deletes the candidate atomically
// with saving the vote term. Otherwise a process that died between the steps would restart with the
// new term and the previous candidate, and Raft would vote for that candidate again without
// checking its log (raft #661, hazard 33).
type Store interface {
	raft.LogStore
	raft.StableStore
	raft.MonotonicLogStore
	Close() error
}

// Names of the files in a DataDir. A directory that contains unrecognized files may belong to
// another program.
const (
	logFile      = "raft.db"
	identityFile = "identity"
	lockFileName = "distlock.lock"
	snapshotsDir = "snapshots" // raft.FileSnapshotStore requires this name
	newSuffix    = ".new"      // marks a temporary file that will be renamed
)

// Limits on a single log entry read from disk.
const (
	maxEntryData       = 64 << 20
	maxEntryExtensions = 1 << 20
)

// ErrNotFound is returned for a key that is missing from the raft.StableStore. Its message must
// never change, and it must reach Raft unwrapped, because hashicorp/raft detects a missing key by
// comparing error strings. Raft treats any other error as a store failure (hazard 17).
var ErrNotFound = errors.New("not found")

// Keys of the values in the raft.StableStore. All but keyServer are defined by hashicorp/raft.
var (
	keyCurrentTerm = []byte("CurrentTerm")
	keyVoteTerm    = []byte("LastVoteTerm")
	keyVoteFor     = []byte("LastVoteCand")
	keyServer      = []byte("Server") // the server that owns an on-disk log
)

func setStable(values map[string][]byte, key, val []byte) {
	// Raft saves a vote in two steps, first the term and then the candidate. When it saves the term,
	// delete the previous candidate in the same write. Otherwise a crash between the steps would pair
	// the new term with the previous candidate.
	if bytes.Equal(key, keyVoteTerm) {
		delete(values, string(keyVoteFor))
	}
	values[string(key)] = bytes.Clone(val)
}

func getStable(values map[string][]byte, key []byte) ([]byte, error) {
	val, ok := values[string(key)]
	if !ok {
		return nil, ErrNotFound
	}
	return bytes.Clone(val), nil
}

// getUint64 reads a number that SetUint64 wrote.
func getUint64(s raft.StableStore, key []byte) (uint64, error) {
	v, err := s.Get(key)
	if err != nil {
		return 0, err
	}
	if len(v) != 8 {
		return 0, refuse("%q is not a number: %d bytes", key, len(v))
	}
	return binary.BigEndian.Uint64(v), nil
}

// RefusedError means that a request would break the log's order, or contains data that a correct
// Raft peer never writes. The store is unchanged and still healthy.
type RefusedError struct{ Reason string }

func (e *RefusedError) Error() string { return "refused: " + e.Reason }

func refuse(format string, args ...any) error {
	return &RefusedError{Reason: fmt.Sprintf(format, args...)}
}

// span is the index range of a contiguous log. The zero span is an empty log.
type span struct{ first, last uint64 }

func (s span) empty() bool { return s.last == 0 }

func (s span) contains(index uint64) bool { return !s.empty() && s.first <= index && index <= s.last }

// appended returns the log's index range after the given entries are stored. The boolean result is
// true if there is a gap between s and the new entries. Raft only leaves such a gap when a snapshot
// covers all of s, so the caller deletes the older entries in the same step to keep the log
// contiguous.
func (s span) appended(logs []*raft.Log) (after span, reset bool, err error) {
	first, last := logs[0].Index, logs[len(logs)-1].Index
	for i, l := range logs {
		if l.Index == 0 || l.Index != first+uint64(i) {
			return s, false, refuse("entry has index %d, expected %d", l.Index, first+uint64(i))
		}
	}
	switch {
	case s.empty():
		return span{first, last}, false, nil
	case first > s.last+1:
		return span{first, last}, true, nil
	case last+1 < s.first:
		return s, false, refuse("entries %d to %d would leave a hole before %d", first, last, s.first)
	}
	return span{min(s.first, first), max(s.last, last)}, false, nil
}

// deleted returns the span that remains after deleting lo to hi, and the span that is removed.
func (s span) deleted(lo, hi uint64) (after, gone span, err error) {
	overlaps := lo <= hi && hi >= s.first && lo <= s.last
	if s.empty() || !overlaps {
		return s, span{}, nil
	}
	gone = span{max(lo, s.first), min(hi, s.last)}
	switch {
	case gone == s:
		return span{}, gone, nil
	case gone.first == s.first:
		return span{gone.last + 1, s.last}, gone, nil
	case gone.last == s.last:
		return span{s.first, gone.first - 1}, gone, nil
	}
	return s, span{}, refuse("deleting %d to %d would leave a hole in the log from %d to %d", lo, hi, s.first, s.last)
}
