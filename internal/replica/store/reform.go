package store

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/godistlock/distlock/internal/transport/discovery"
	"github.com/godistlock/distlock/internal/wire"
)

// A reform is the manual recovery from quorum loss: an operator confirms that the missing members
// have stopped, and the remaining ones bootstrap a new cluster. This file backs up the old
// cluster's data, and reads the file that an operator creates to request a reform.

// KeepCopy backs up the identity, log and snapshots of a cluster that this process is about to
// abandon, and returns the new subdirectory of dir that holds them. The copies are hard links, so
// they take no extra space until the originals are wiped.
func KeepCopy(dir string, cluster wire.UUID) (folder string, err error) {
	folder = filepath.Join(dir, "given-up-"+cluster.String())
	for _, part := range []string{identityFile, logFile, snapshotsDir} {
		err := filepath.WalkDir(filepath.Join(dir, part), func(path string, e fs.DirEntry, err error) error {
			if errors.Is(err, fs.ErrNotExist) {
				return nil
			} else if err != nil {
				return err
			}
			name, err := filepath.Rel(dir, path)
			if err != nil || e.IsDir() {
				return err
			}
			copied := filepath.Join(folder, name)
			if err := os.MkdirAll(filepath.Dir(copied), dirMode); err != nil {
				return err
			}
			// The link already exists if an earlier start was interrupted.
			if err := os.Link(path, copied); !errors.Is(err, fs.ErrExist) {
				return err
			}
			return nil
		})
		if err != nil {
			return folder, err
		}
	}
	return folder, nil
}

// reformFile is the file that an operator creates in a DataDir to request a new cluster after
// quorum loss. It lists the members that have stopped.
const reformFile = "reform"

const maxReform = 64 << 10 // size limit for the reform file, in bytes

// ConsumeReformFile removes the "reform" file from dir and returns the member names in it, one per
// line. These are the members that the operator has confirmed as stopped. ok is false if the file
// doesn't exist.
func ConsumeReformFile(dir string) (names []string, ok bool, err error) {
	path := filepath.Join(dir, reformFile)
	info, err := os.Lstat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, false, nil
	} else if err != nil {
		return nil, false, err
	}
	var text []byte
	if info.Mode().IsRegular() && info.Size() <= maxReform {
		text, err = os.ReadFile(path)
		if err != nil {
			return nil, false, err
		}
	} else {
		err = refuse("a file %q that is not regular, or has more than %d bytes", path, maxReform)
	}
	// The removal must be durable, or the file could reappear and make us abandon the new cluster too.
	if err := errors.Join(err, os.RemoveAll(path), syncDir(dir)); err != nil {
		return nil, false, err
	}
	lines, err := discovery.Text(text)
	if err != nil {
		return nil, false, err
	}
	for line := range strings.Lines(lines) {
		if name := discovery.Trim(line); name != "" && name[0] != '#' {
			names = append(names, name)
		}
	}
	return names, true, nil
}
