package store

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// A DataDir's contents determine which session holds which lock, so only this process's user may
// write them. The directory itself may be owned by root and group-writable, because that is how
// orchestrators provision volumes. An orchestrator may also give that group access to the files on
// the next start.
//
// LockDir therefore revokes the group's access and other users' read access. It rejects files that
// are world-writable or owned by another user, because their contents can't be trusted.
const (
	dirMode  = 0o700
	fileMode = 0o600

	othersWrite = 0o002
	groupWrite  = 0o020
)

// access describes the overly broad permissions that checkAccess found in a DataDir.
type access struct {
	loose  []string // our files and directories that the group or other users can access
	shared bool     // the directory is group-writable
}

// checkAccess checks the owner and mode of dir and of this package's files in it, without modifying
// anything. It is a no-op on Windows, where file modes don't control access.
func checkAccess(dir string) (a access, err error) {
	if !hasFileModes {
		return a, nil
	}
	info, err := os.Stat(dir)
	if err != nil {
		return a, dirError(dir, err)
	}
	if err := checkOwner(dir, dir, info, userOrRoot); err != nil {
		return a, err
	}
	if info.Mode().Perm()&othersWrite != 0 {
		return a, fmt.Errorf("DataDir %q: it is world-writable (mode %#o): run chmod 700 %s, or use a subdirectory such as %s, which will be created with private permissions",
			dir, info.Mode().Perm(), dir, filepath.Join(dir, "locks"))
	}
	a.shared = info.Mode().Perm()&groupWrite != 0
	err = filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		switch {
		case errors.Is(err, fs.ErrNotExist): // removed during the walk
			return nil
		case err != nil:
			return dirError(dir, err)
		case path == dir:
			return nil
		case filepath.Dir(path) == filepath.Clean(dir) && !isOwnFile(e.Name()):
			if e.IsDir() {
				return fs.SkipDir
			}
			return nil
		}
		info, err := os.Stat(path)
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		} else if err != nil {
			return dirError(dir, err)
		}
		if err := checkOwner(dir, path, info, userOnly); err != nil {
			return err
		}
		mode := info.Mode().Perm()
		if mode&othersWrite != 0 {
			return fmt.Errorf("DataDir %q: %s is world-writable (mode %#o), so it can't be trusted: if it is intact, run chmod -R go-rwx %s; otherwise %s",
				dir, path, mode, dir, moveAway)
		}
		if mode&^ownerMode(info) != 0 {
			a.loose = append(a.loose, path)
		}
		return nil
	})
	return a, err
}

// isOwnFile reports whether name, at the top level of a DataDir, belongs to this package.
func isOwnFile(name string) bool {
	switch strings.TrimSuffix(name, newSuffix) {
	case identityFile, unusableFile, lockFileName, logFile, snapshotsDir:
		return true
	}
	return false
}

// ownerMode returns the mode that gives access to the file's owner only.
func ownerMode(info fs.FileInfo) fs.FileMode {
	if info.IsDir() {
		return dirMode
	}
	return fileMode
}

// Values for checkOwner's orRoot argument.
const (
	userOrRoot = true
	userOnly   = false
)

// checkOwner returns an error unless path belongs to this process's user. With orRoot it also
// accepts root, which has full access anyway.
func checkOwner(dir, path string, info fs.FileInfo, orRoot bool) error {
	owner := ownerOf(info)
	me := os.Geteuid()
	isUnknown := owner < 0
	isAcceptedRoot := orRoot && owner == 0
	if owner == me || isUnknown || isAcceptedRoot {
		return nil
	}
	return fmt.Errorf("DataDir %q: %s belongs to user %d, and this process is user %d: run chown -R %d %s, or use another directory", dir, path, owner, me, me, dir)
}

// restrict revokes group and world access to the files that checkAccess found too permissive.
// Failures are returned as warnings to log rather than as errors, because some file systems enforce
// their own modes.
func (a access) restrict() (remarks []string) {
	for _, path := range a.loose {
		info, err := os.Stat(path)
		if err == nil {
			err = os.Chmod(path, info.Mode().Perm()&ownerMode(info))
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			remarks = append(remarks, fmt.Sprintf("others can read %s: %v", path, err))
		}
	}
	return remarks
}
