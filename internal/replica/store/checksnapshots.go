package store

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/hashicorp/raft"
)

// keySnapshotIndex is the stable key of the greatest index that a complete snapshot of this server
// has reached. The log itself can't tell: it is empty after the leader has sent a snapshot.
var keySnapshotIndex = []byte("SnapshotIndex")

// CheckSnapshots returns an error unless the log and the snapshots together hold all that Raft had
// stored in them. Call it before NewRaft, which skips a snapshot that it can't read and starts with
// an older one, or with none: the server would then lack acknowledged entries and vote without
// them.
//
// CheckSnapshots also records the snapshot that Raft will start with, because a crash may have
// prevented the record.
func CheckSnapshots(dir string, log Store, snaps raft.SnapshotStore) error {
	first, err := log.FirstIndex()
	if err != nil {
		return err
	}
	covered, err := readableSnapshot(snaps)
	if err != nil {
		return dirError(dir, err)
	}
	recorded, err := recordedSnapshot(log)
	if err != nil {
		return err
	}
	switch {
	case covered < recorded:
		return fmt.Errorf("DataDir %q: the snapshot up to entry %d is missing, damaged or not readable by this process's user: "+
			"correct the permissions if they are the cause; otherwise %s", dir, recorded, moveAway)
	case first <= covered+1:
		return RecordSnapshot(log, covered)
	case covered == 0:
		return fmt.Errorf("DataDir %q: the log begins at entry %d, but there is no snapshot of the entries before it: %s", dir, first, moveAway)
	}
	return fmt.Errorf("DataDir %q: the log begins at entry %d, but the latest snapshot ends at %d: %s", dir, first, covered, moveAway)
}

// readableSnapshot returns the index of the snapshot that Raft will start with: the newest that can
// be read to its end. It returns 0 if there is none.
func readableSnapshot(snaps raft.SnapshotStore) (uint64, error) {
	metas, err := snaps.List()
	if err != nil {
		return 0, err
	}
	for _, m := range metas {
		if _, r, err := snaps.Open(m.ID); err == nil { // Open compares the checksum
			return m.Index, r.Close()
		}
	}
	return 0, nil
}

// recordedSnapshot returns the index that RecordSnapshot has stored, 0 if there is none.
func recordedSnapshot(s raft.StableStore) (uint64, error) {
	index, err := s.GetUint64(keySnapshotIndex)
	if errors.Is(err, ErrNotFound) {
		return 0, nil
	}
	return index, err
}

// RecordSnapshot stores durably that a snapshot up to index is complete, unless a later one is
// recorded. Calls must not overlap.
func RecordSnapshot(s raft.StableStore, index uint64) error {
	recorded, err := recordedSnapshot(s)
	if err != nil || index <= recorded {
		return err
	}
	// A replica's SetUint64 ends the goroutine after a failure, but Set returns the error.
	return s.Set(keySnapshotIndex, binary.BigEndian.AppendUint64(nil, index))
}
