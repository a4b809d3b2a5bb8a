// Package simdisk simulates a file on a disk that loses unsynced writes when the power fails.
package simdisk

import (
	"bytes"
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
)

// SectorSize is the size in bytes of the disk's atomic write unit.
const SectorSize = 512

// ErrInjected is returned by a failed write or sync.
var ErrInjected = errors.New("simulated disk failure")

// File is a simulated file. It is not safe for concurrent use.
type File struct {
	Cache         []byte // the content that reads return
	FailIn        int    // the FailIn-th write or sync from now fails; 0 for none
	Capacity      int    // the size at which the disk is full, in bytes; 0 for no limit
	Writes, Syncs int    // call counts

	disk  []byte
	dirty map[int]bool // offsets of the sectors that the next Sync writes
	rand  *rand.Rand
}

// New returns a file that already has content durably stored. r determines the effects of each
// failure.
func New(content []byte, r *rand.Rand) *File {
	return &File{Cache: bytes.Clone(content), disk: bytes.Clone(content), dirty: map[int]bool{}, rand: r}
}

// ReadAt reads from the cache.
func (f *File) ReadAt(p []byte, offset int64) (int, error) {
	return bytes.NewReader(f.Cache).ReadAt(p, offset)
}

// WriteAt writes to the cache. offset must be sector-aligned. A failing call writes a prefix of p.
func (f *File) WriteAt(p []byte, offset int64) (n int, err error) {
	f.Writes++
	from := int(offset)
	if f.fails() {
		p, err = p[:f.rand.IntN(len(p)/SectorSize+1)*SectorSize], ErrInjected
	}
	if f.Capacity > 0 && from+len(p) > f.Capacity {
		p, err = p[:max(0, f.Capacity-from)], ErrInjected
	}
	f.Cache = put(f.Cache, from, p)
	for at := from; at < from+len(p); at += SectorSize {
		f.dirty[at] = true
	}
	return len(p), err
}

// Sync makes all writes durable. A failing call persists only some of the sectors. As on Linux, the
// rest stay in the cache but are marked clean, so a later Sync won't write them.
func (f *File) Sync() error {
	f.Syncs++
	if f.fails() {
		f.flush(f.rand.Float64())
		return ErrInjected
	}
	f.flush(1)
	return nil
}

// Close does nothing, so that a test can use the file again.
func (f *File) Close() error { return nil }

// LosePower persists a random subset of the unsynced sectors and discards the rest.
func (f *File) LosePower() {
	f.flush(f.rand.Float64())
	f.Cache = append(f.Cache[:0], f.disk...)
}

func (f *File) fails() bool {
	f.FailIn--
	return f.FailIn == 0
}

// flush stores each dirty sector with the given probability.
func (f *File) flush(probability float64) {
	for _, at := range slices.Sorted(maps.Keys(f.dirty)) {
		if probability == 1 || f.rand.Float64() < probability {
			f.disk = put(f.disk, at, f.Cache[at:min(at+SectorSize, len(f.Cache))])
		}
	}
	clear(f.dirty)
}

// put copies p into file at offset, and extends file with zeros if necessary.
func put(file []byte, offset int, p []byte) []byte {
	file = append(file, make([]byte, max(0, offset+len(p)-len(file)))...)
	copy(file[offset:], p)
	return file
}
