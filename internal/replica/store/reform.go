package store

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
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

// ErrNoNames is the error for a "reform" file without names.
var ErrNoNames = errors.New("it names nobody; list the members that have stopped, or delete it")

// ConsumeReformFile removes the "reform" file from dir and returns the names in it. These are the
// members that the operator has confirmed as stopped. It returns nil if the file doesn't exist.
//
// Names are separated by line breaks, spaces or commas, and # starts a comment. A name may contain
// those characters too, so a line for which isName returns true is not split.
//
// A file without names gives ErrNoNames. It stays in place, because "cat >reform" creates it before
// the operator has typed any.
func ConsumeReformFile(dir string, isName func(string) bool) ([]string, error) {
	path := filepath.Join(dir, reformFile)
	info, err := os.Lstat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	var names []string
	if info.Mode().IsRegular() && info.Size() <= maxReform {
		var file []byte
		if file, err = os.ReadFile(path); err != nil {
			return nil, err
		}
		if names, err = parseReformFile(file, isName); err == nil && len(names) == 0 {
			return nil, ErrNoNames
		}
	} else {
		err = refuse("a file %q that is not regular, or has more than %d bytes", path, maxReform)
	}
	if err := errors.Join(err, RemoveReformFile(dir)); err != nil {
		return nil, err
	}
	return names, nil
}

// RemoveReformFile removes the "reform" file from dir. The removal is durable, or the file could
// reappear and make us abandon the new cluster too.
func RemoveReformFile(dir string) error {
	return errors.Join(os.RemoveAll(filepath.Join(dir, reformFile)), syncDir(dir))
}

// parseReformFile returns the names in file, sorted. It omits duplicates, because a name can
// account for an unresponsive address.
func parseReformFile(file []byte, isName func(string) bool) (names []string, _ error) {
	text, err := discovery.Text(file)
	if err != nil {
		return nil, err
	}
	for line := range strings.Lines(text) {
		if name := discovery.Trim(line); name != "" && isName(name) {
			names = append(names, name)
			continue
		}
		line, _, _ = strings.Cut(line, "#")
		names = append(names, discovery.SplitList(line)...)
	}
	slices.Sort(names)
	return slices.Compact(names), nil
}
