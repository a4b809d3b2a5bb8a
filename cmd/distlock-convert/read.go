package main

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc64"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/godistlock/distlock/cmd/distlock-convert/internal/efbe60c/raftlog"
	"github.com/godistlock/distlock/internal/replica/store"
)

// oldDir holds the contents of a DataDir of v0.0.1.
type oldDir struct {
	path     string
	id       raftlog.Identity
	snapshot []byte             // the newest one; nil if there is none
	tail     []raft.Log         // the entries after the snapshot
	last     position           // zero if the server has neither a snapshot nor an entry
	conf     raft.Configuration // the latest one, committed or not
}

// position identifies a log entry.
type position struct{ term, index uint64 }

// compare orders the ends of logs as a Raft election does.
func (p position) compare(q position) int {
	return cmp.Or(cmp.Compare(p.term, q.term), cmp.Compare(p.index, q.index))
}

func (d *oldDir) server() raft.ServerID { return raft.ServerID(d.id.Server.String()) }

var errInUse = errors.New("the directory is in use by a running process; stop all processes in the cluster first")

// lockOld keeps processes out of dir until unlock is called. It needs no permission to write.
func lockOld(dir string) (unlock func(), err error) {
	if _, err := os.ReadDir(dir); err != nil {
		return nil, err
	}
	f, err := os.Open(filepath.Join(dir, "distlock.lock"))
	if errors.Is(err, fs.ErrNotExist) { // a copy may lack the file
		return func() {}, nil
	} else if err != nil {
		return nil, err
	}
	if err := lockShared(f); err != nil {
		f.Close()
		return nil, err
	}
	return func() { f.Close() }, nil
}

// readOld reads and verifies a directory. Any damage is an error: a server that has lost entries
// must not count toward the majority.
func readOld(path string) (*oldDir, error) {
	id, err := raftlog.ReadIdentity(path)
	if err != nil {
		if _, current, _ := store.LoadIdentity(path); current {
			return nil, errors.New("already in the current format")
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil, fmt.Errorf("not a DataDir, or an incomplete copy: %w", err)
		}
		return nil, err
	}
	d := &oldDir{path: path, id: id}
	entries, ok, err := raftlog.ReadLog(path, id)
	if !ok {
		return d, err
	}
	if err := d.readSnapshot(); err != nil {
		return nil, err
	}
	return d, d.addTail(entries)
}

// snapshotMeta is the file meta.json of raft.FileSnapshotStore. The converter does not use that
// store for reading, because it writes to the directory and skips damaged snapshots.
type snapshotMeta struct {
	raft.SnapshotMeta
	CRC []byte
}

// readSnapshot reads the newest snapshot, if there is one.
func (d *oldDir) readSnapshot() error {
	folder := filepath.Join(d.path, "snapshots")
	all, err := os.ReadDir(folder)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	newest := ""
	for _, e := range all {
		var at position
		_, err := fmt.Sscanf(e.Name(), "%d-%d-", &at.term, &at.index)
		if err == nil && !strings.HasSuffix(e.Name(), ".tmp") && at.compare(d.last) >= 0 {
			newest, d.last = e.Name(), at
		}
	}
	if newest == "" {
		return nil
	}
	text, err := os.ReadFile(filepath.Join(folder, newest, "meta.json"))
	if err != nil {
		return err
	}
	if d.snapshot, err = os.ReadFile(filepath.Join(folder, newest, "state.bin")); err != nil {
		return err
	}
	var meta snapshotMeta
	if err := json.Unmarshal(text, &meta); err != nil {
		return fmt.Errorf("the snapshot %s is damaged: meta.json: %w", newest, err)
	}
	sum := binary.BigEndian.AppendUint64(nil, crc64.Checksum(d.snapshot, crc64.MakeTable(crc64.ECMA)))
	if !bytes.Equal(sum, meta.CRC) || d.last != (position{meta.Term, meta.Index}) {
		return fmt.Errorf("the snapshot %s is damaged: it does not match its meta.json", newest)
	}
	d.conf = meta.Configuration
	return nil
}

// addTail adds those of the contiguous entries that continue the snapshot.
func (d *oldDir) addTail(entries []raft.Log) error {
	// A process that died while it installed a snapshot still has its earlier log. If that log
	// contradicts the snapshot, its later entries were never committed.
	if slices.ContainsFunc(entries, func(l raft.Log) bool { return l.Index == d.last.index && l.Term != d.last.term }) {
		return nil
	}
	for _, l := range entries {
		if l.Index <= d.last.index {
			continue
		}
		if l.Index != d.last.index+1 {
			return fmt.Errorf("the log begins at entry %d, and the snapshot of the entries before it is missing", l.Index)
		}
		if l.Type == raft.LogConfiguration {
			d.conf = raft.DecodeConfiguration(l.Data) // ReadLog has checked that it does not panic
		}
		d.tail = append(d.tail, l)
		d.last = position{l.Term, l.Index}
	}
	return nil
}
