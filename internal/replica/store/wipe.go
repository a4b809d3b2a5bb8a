package store

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

// A log belongs to one Raft server ID, because a server must never forget its votes. So a process
// that discards its log first saves a new ID, the current server, and then calls Wipe. A crash
// between these steps leaves the log of the previous server behind.

// HasLog reports whether dir contains a log of its current server.
func HasLog(dir string) bool {
	id, ok, err := LoadIdentity(dir)
	if err != nil || !ok {
		return false
	}
	return id.logged && exists(filepath.Join(dir, logFile))
}

// HasLeftovers reports whether dir contains a log of its current or previous server.
func HasLeftovers(dir string) bool {
	id, ok, err := LoadIdentity(dir)
	if err != nil || !ok {
		return false
	}
	mayHaveLog := id.logged || !id.former.IsZero()
	return mayHaveLog && exists(filepath.Join(dir, logFile))
}

// Wipe durably removes the snapshots and the log from dir. It keeps the identity, which must
// already name a new server. The caller must have closed the stores. The log is removed last,
// because it tells OpenDisk which server the snapshots belong to.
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
