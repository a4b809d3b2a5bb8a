package store

import (
	"encoding/binary"
	"fmt"
	"io"
	"maps"
	"os"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/godistlock/distlock/internal/replica/store/wal"
	"github.com/godistlock/distlock/internal/wire"
)

// maxRetainedScratch is the largest scratch buffer, in bytes, that is kept for reuse after a write.
const maxRetainedScratch = 1 << 20

// disk is a Store backed by a write-ahead log. Each change is written as one record (see
// record.go), which is durable before the method returns. The raft.StableStore values (such as the
// term and vote) and each entry's location in the file are kept in memory.
type disk struct {
	path string
	file diskFile
	wal  *wal.Log

	writing sync.Mutex // serializes writers, and guards the next two fields
	closed  bool
	scratch *wire.Writer

	// mu guards the fields below. A writer holds both mu and disk.writing to modify them, so holding
	// either mutex is enough to read them. GetLog holds mu while reading the file, so that the part of
	// the file that stores the entry can't be reused during the read.
	mu      sync.RWMutex
	span    span
	entries map[uint64]location // where each entry is stored, by log index
	stable  map[string][]byte
}

var _ Store = (*disk)(nil)

type diskFile interface {
	wal.File
	io.Closer
}

// location identifies where a log entry is stored: a record in the write-ahead log, and a byte
// range within that record.
type location struct {
	record   wal.Position
	from, to int
}

func newDisk(path string, file diskFile) *disk {
	return &disk{path: path, file: file, scratch: wire.NewWriter(), entries: map[uint64]location{}, stable: map[string][]byte{}}
}

// formatDisk initializes an empty file as an empty log owned by server.
func formatDisk(path string, file diskFile, server wire.UUID) error {
	d := newDisk(path, file)
	d.wal = wal.Create(file)
	if err := d.bind(server); err != nil {
		return err
	}
	// Record the log's end, so that Open reports corruption if the file later loses its only record.
	return d.wal.MarkEnd()
}

// loadDisk reads and verifies the log in file. On error, the caller must close the file.
func loadDisk(path string, file diskFile) (d *disk, err error) {
	d = newDisk(path, file)
	d.wal, err = wal.Open(file, d.replay)
	if err != nil {
		return nil, err
	}
	d.dropDeleted()
	return d, verifyLog(d, d.span)
}

// replay applies a stored record. Entries in a later record replace those with the same index in an
// earlier one.
func (d *disk) replay(at wal.Position, p []byte) error {
	r, err := decodeRecord(p)
	if err != nil {
		return corrupt("record %d: %v", at, err)
	}
	d.apply(at, r)
	return nil
}

func (d *disk) apply(at wal.Position, r record) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.span = r.span
	for i, l := range r.entries {
		d.entries[l.Index] = location{at, r.offsets[i], r.offsets[i+1]}
	}
	if len(r.stable) > 0 {
		d.stable = r.stable
	}
}

func (d *disk) dropDeleted() {
	d.mu.Lock()
	defer d.mu.Unlock()
	maps.DeleteFunc(d.entries, func(index uint64, _ location) bool { return !d.span.contains(index) })
}

func (d *disk) IsMonotonic() bool { return true }

func (d *disk) FirstIndex() (uint64, error) { return d.currentSpan().first, nil }
func (d *disk) LastIndex() (uint64, error)  { return d.currentSpan().last, nil }

func (d *disk) currentSpan() span {
	d.mu.RLock()
	defer d.mu.RUnlock()
	return d.span
}

func (d *disk) GetLog(index uint64, l *raft.Log) error {
	d.mu.RLock()
	defer d.mu.RUnlock()
	at, ok := d.entries[index]
	if !ok || !d.span.contains(index) {
		return raft.ErrLogNotFound
	}
	p, err := d.wal.Read(at.record, at.from, at.to)
	if err != nil {
		return fmt.Errorf("log %s: entry %d: %w", d.path, index, err)
	}
	r := wire.NewStrictReader(p)
	*l = decodeLog(r)
	return r.End()
}

func (d *disk) Get(key []byte) ([]byte, error) {
	d.mu.RLock()
	defer d.mu.RUnlock()
	return getStable(d.stable, key)
}

func (d *disk) GetUint64(key []byte) (uint64, error) { return getUint64(d, key) }

func (d *disk) StoreLog(l *raft.Log) error { return d.StoreLogs([]*raft.Log{l}) }

func (d *disk) StoreLogs(logs []*raft.Log) error {
	if len(logs) == 0 {
		return nil
	}
	for _, l := range logs {
		if len(l.Data) > maxEntryData || len(l.Extensions) > maxEntryExtensions {
			return refuse("entry %d has %d bytes of data and %d of extensions", l.Index, len(l.Data), len(l.Extensions))
		}
	}
	d.writing.Lock()
	defer d.writing.Unlock()
	after, _, err := d.span.appended(logs)
	if err != nil {
		return err
	}
	_, err = d.write(record{span: after, entries: logs})
	return err
}

// DeleteRange deletes entries lo through hi, and frees the segments of the write-ahead log that
// precede the oldest remaining entry.
func (d *disk) DeleteRange(lo, hi uint64) error {
	d.writing.Lock()
	defer d.writing.Unlock()
	after, gone, err := d.span.deleted(lo, hi)
	if err != nil || gone.empty() {
		return err
	}
	// Include the stable values (such as the term and vote) in this record, because the Trim below may
	// drop the record that last stored them.
	oldest, err := d.write(record{span: after, stable: d.stable})
	if err != nil {
		return err
	}
	d.dropDeleted()
	for _, at := range d.entries {
		oldest = min(oldest, at.record)
	}
	if err := d.wal.Trim(oldest); err != nil {
		return fmt.Errorf("log %s: %w", d.path, err)
	}
	return nil
}

func (d *disk) Set(key, val []byte) error {
	// An oversized value is possible, because a vote stores the candidate's name, which comes from a
	// peer.
	if len(val) > maxStableBytes {
		return refuse("a stable value of %d bytes", len(val))
	}
	d.writing.Lock()
	defer d.writing.Unlock()
	stable := maps.Clone(d.stable)
	setStable(stable, key, val)
	_, err := d.write(record{span: d.span, stable: stable})
	return err
}

func (d *disk) SetUint64(key []byte, val uint64) error {
	return d.Set(key, binary.BigEndian.AppendUint64(nil, val))
}

// bind records which server the log belongs to.
func (d *disk) bind(server wire.UUID) error { return d.Set(keyServer, server[:]) }

// server returns the server that the log belongs to, or zero if it has none yet.
func (d *disk) server() (server wire.UUID) {
	d.mu.RLock()
	defer d.mu.RUnlock()
	copy(server[:], d.stable[string(keyServer)])
	return server
}

// write durably stores r and then makes it visible to readers. The caller must hold d.writing.
func (d *disk) write(r record) (wal.Position, error) {
	if d.closed {
		return 0, fmt.Errorf("log %s: %w", d.path, os.ErrClosed)
	}
	d.scratch.Reset()
	r.encode(d.scratch)
	p := d.scratch.Bytes()
	if cap(p) > maxRetainedScratch {
		d.scratch = wire.NewWriter()
	}
	at, err := d.wal.Append(p)
	if err != nil {
		return 0, fmt.Errorf("log %s: %w", d.path, err)
	}
	d.apply(at, r)
	return at, nil
}

// Close waits for any write in progress and closes the file.
func (d *disk) Close() error {
	d.writing.Lock()
	defer d.writing.Unlock()
	if d.closed {
		return nil
	}
	d.closed = true
	_ = d.wal.MarkEnd() // best effort: the records are already durable
	return d.file.Close()
}
