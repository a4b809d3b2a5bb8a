//go:build long && unix

package process

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// fileWitness is a directory that serves the processes of one machine as their witness. It has a
// file for each group, whose first line is the version.
type fileWitness string

func (w fileWitness) Load(_ context.Context, group string) (record []byte, version string, err error) {
	text, err := os.ReadFile(filepath.Join(string(w), group))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, "", nil
	}
	firstLine, record, _ := bytes.Cut(text, []byte("\n"))
	return record, string(firstLine), err
}

func (w fileWitness) Swap(ctx context.Context, group, version string, record []byte) (next string, swapped bool, err error) {
	dir, err := os.Open(string(w))
	if err != nil {
		return "", false, err
	}
	defer dir.Close() // unlocks it
	if err := unix.Flock(int(dir.Fd()), unix.LOCK_EX); err != nil {
		return "", false, err
	}
	_, stored, err := w.Load(ctx, group)
	if err != nil {
		return "", false, err
	}
	if stored != version {
		return "", false, nil
	}
	// The rename keeps the record whole if this process is killed.
	next = rand.Text()
	file := filepath.Join(string(w), group)
	if err := os.WriteFile(file+".new", append([]byte(next+"\n"), record...), 0o600); err != nil {
		return "", false, err
	}
	err = os.Rename(file+".new", file)
	return next, err == nil, err
}
