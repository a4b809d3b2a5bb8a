package store

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/hashicorp/raft"
)

// keySnapshotIndex is the raft.StableStore key that holds the highest index covered by any snapshot
// that this server has completed. We can't derive that index from the log, which is empty after a
// snapshot is installed from the leader.
var keySnapshotIndex = []byte("SnapshotIndex")

// CheckSnapshots returns an error unless the log and snapshots together still hold everything that
// Raft stored in them. Call it before NewRaft, which skips an unreadable snapshot and starts from
// an older one, or from none.
//
// Invariant: a server restarts with every entry it has acknowledged. Otherwise it could vote for a
// candidate that is missing a committed grant.
//
// CheckSnapshots also records the snapshot that Raft will start from, in case the process crashed
// between completing and recording it.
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

// readableSnapshot returns the index of the snapshot that Raft will start from, which is the newest
// fully readable one, or 0 if there is none.
func readableSnapshot(snaps raft.SnapshotStore) (uint64, error) {
	metas, err := snaps.List()
	if err != nil {
		return 0, err
	}
	for _, m := range metas {
		if _, r, err := snaps.Open(m.ID); err == nil { // Open verifies the checksum
			return m.Index, r.Close()
		}
	}
	return 0, nil
}

// recordedSnapshot returns the index stored by RecordSnapshot, or 0 if there is none.
func recordedSnapshot(s raft.StableStore) (uint64, error) {
	index, err := s.GetUint64(keySnapshotIndex)
	if errors.Is(err, ErrNotFound) {
		return 0, nil
	}
	return index, err
}

// RecordSnapshot durably records that a snapshot up to index is complete, unless a later one is
// already recorded. It must not be called concurrently.
func RecordSnapshot(s raft.StableStore, index uint64) error {
	recorded, err := recordedSnapshot(s)
	if err != nil || index <= recorded {
		return err
	}
	// Use Set rather than SetUint64, so that the caller gets any error. The replica's SetUint64 calls
	// runtime.Goexit on failure.
	return s.Set(keySnapshotIndex, binary.BigEndian.AppendUint64(nil, index))
}
