package store

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

// Invariant: a server ID never outlives its log, because a server that forgot its votes could vote
// twice in one term. A process that discards its log therefore saves a new server ID first, and
// only then calls Wipe. A crash between the two steps leaves the previous server's log behind, and
// OpenDisk wipes it.

// HasLog reports whether dir contains a log that belongs to the server ID in dir's identity file.
func HasLog(dir string) bool {
	id, ok, err := LoadIdentity(dir)
	if err != nil || !ok {
		return false
	}
	return id.logged && exists(filepath.Join(dir, logFile))
}

// HasLeftovers reports whether dir contains a log that belongs to either the current or the
// previous server ID in dir's identity file.
func HasLeftovers(dir string) bool {
	id, ok, err := LoadIdentity(dir)
	if err != nil || !ok {
		return false
	}
	mayHaveLog := id.logged || !id.former.IsZero()
	return mayHaveLog && exists(filepath.Join(dir, logFile))
}

// Wipe durably removes the snapshots and the log from dir. It keeps the identity file, which must
// already contain a new server ID. The caller must have closed the stores. The log is removed last,
// because OpenDisk relies on it to determine which server the snapshots belong to.
func Wipe(dir string) error {
	err := os.RemoveAll(filepath.Join(dir, snapshotsDir))
	if err == nil {
		err = syncDir(dir)
	}
	if err == nil {
		err = os.Remove(filepath.Join(dir, logFile))
	}
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	if err == nil {
		err = syncDir(dir)
	}
	if err != nil {
		return dirError(dir, err)
	}
	return nil
}
