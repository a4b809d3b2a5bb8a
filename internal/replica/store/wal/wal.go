package wal

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
)

const (
	// MaxRecord is the maximum length of a record, in bytes.
	MaxRecord = 1 << 30
	// maxGrowth limits how many 64 KiB slots (the space for one log segment) are added to the file at
	// a time, unless a single record needs more. It is small because Append blocks while the new space
	// is zero-filled.
	maxGrowth = 16
	// maxRetainedBuffer is the largest scratch buffer, in bytes, that is kept for reuse after a write.
	maxRetainedBuffer = 1 << 20
)

// File is a Log's underlying storage. Sync must make the file's data and size durable.
type File interface {
	io.ReaderAt
	io.WriterAt
	Sync() error
}

// Position is a sector number, counted from the log's creation. A record is identified by the
// position of its first sector.
type Position uint64

func (p Position) segment() uint64 { return uint64(p) / segmentSectors }

// Log is an open write-ahead log. Append, Trim and MarkEnd must not be called concurrently with
// each other, but Read may run concurrently with any of them.
//
// Invariant: after a failed write or sync, the Log never writes again. The kernel may have dropped
// the pages it couldn't write, so a second sync would report success for data that isn't on disk.
type Log struct {
	file File

	// Only the goroutine that writes to the Log uses these fields, so they need no lock.
	header header
	free   []int64 // file offsets of the 64 KiB regions (slots) that hold no live segment
	buffer []byte
	failed error

	mu      sync.RWMutex     // guards offsets against concurrent Reads
	offsets map[uint64]int64 // the file offset of each segment
}

// Create starts a log in an empty file. The file is a valid log after the first Append.
func Create(file File) *Log { return &Log{file: file, offsets: map[uint64]int64{}} }

// Append stores record, which must be 1 to MaxRecord bytes long, and blocks until it is durable.
// After an error, the next Open finds either the whole record or none of it.
func (l *Log) Append(record []byte) (Position, error) {
	if len(record) == 0 || len(record) > MaxRecord {
		return 0, fmt.Errorf("a record of %d bytes", len(record))
	}
	at := l.header.end
	end := at + Position(sectorsFor(len(record)))
	return at, l.change(func() error {
		if err := l.assignSlots(at.segment(), (end - 1).segment()); err != nil {
			return err
		}
		if err := l.write(at, record); err != nil {
			return err
		}
		l.header.end = end
		return l.file.Sync()
	})
}

// Trim durably drops all records before the given position. Later appends reuse the freed space.
func (l *Log) Trim(first Position) error {
	return l.change(func() error {
		oldest := l.header.first.segment()
		l.header.first = first
		if err := l.saveHeader(); err != nil {
			return err
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		for segment := oldest; segment < first.segment(); segment++ {
			l.free = append(l.free, l.offsets[segment])
			delete(l.offsets, segment)
		}
		return nil
	})
}

// MarkEnd durably records where the log ends, so that Open can detect even the loss of the last
// record. Call it before closing the file.
func (l *Log) MarkEnd() error { return l.change(l.saveHeader) }

// change runs a function that writes to the file, and remembers its error. After one failure, it
// returns an error without running anything.
func (l *Log) change(write func() error) error {
	if l.failed != nil {
		return fmt.Errorf("not written after an earlier failure: %w", l.failed)
	}
	l.failed = write()
	return l.failed
}

func (l *Log) saveHeader() error {
	if _, err := l.file.WriteAt(l.header.encode(), 0); err != nil {
		return err
	}
	return l.file.Sync()
}

// assignSlots reserves a region of the file (a slot) for each log segment in the given inclusive
// range that doesn't have one yet.
func (l *Log) assignSlots(first, last uint64) error {
	for segment := first; segment <= last; segment++ {
		if _, ok := l.offsets[segment]; ok {
			continue
		}
		if len(l.free) == 0 {
			if err := l.grow(max(last-segment+1, min(l.header.slots, maxGrowth))); err != nil {
				return err
			}
		}
		l.mu.Lock()
		l.offsets[segment], l.free = l.free[0], l.free[1:]
		l.mu.Unlock()
	}
	return nil
}

// grow extends the file by n slots, each of which can hold one log segment. It zero-fills and syncs
// them before recording them in the header, so that Open never scans an uninitialized slot.
func (l *Log) grow(n uint64) error {
	zeros := make([]byte, segmentSize)
	for range n {
		offset := slotOffset(l.header.slots)
		if _, err := l.file.WriteAt(zeros, offset); err != nil {
			return err
		}
		l.free = append(l.free, offset)
		l.header.slots++
	}
	if err := l.file.Sync(); err != nil {
		return err
	}
	return l.saveHeader()
}

func slotOffset(slot uint64) int64 { return headerSpace + int64(slot)*segmentSize }

func (l *Log) write(at Position, record []byte) error {
	sectors := appendSectors(slices.Grow(l.buffer[:0], sectorsFor(len(record))*sectorSize), at, record)
	if cap(sectors) <= maxRetainedBuffer {
		l.buffer = sectors
	}
	return l.transfer(l.file.WriteAt, at, sectors)
}

// errIncomplete means that a sector of a record is not in the file.
var errIncomplete = corrupt("a record is incomplete")

// transfer reads or writes consecutive sectors, calling readOrWrite once per segment.
func (l *Log) transfer(readOrWrite func([]byte, int64) (int, error), at Position, sectors []byte) error {
	for len(sectors) > 0 {
		segment := at.segment()
		l.mu.RLock()
		offset, ok := l.offsets[segment]
		l.mu.RUnlock()
		if !ok {
			return errIncomplete
		}
		within := int(at%segmentSectors) * sectorSize
		n := min(len(sectors), segmentSize-within)
		if _, err := readOrWrite(sectors[:n], offset+int64(within)); err != nil {
			return eofAsCorrupt(err)
		}
		at, sectors = at+Position(n/sectorSize), sectors[n:]
	}
	return nil
}

func eofAsCorrupt(err error) error {
	if errors.Is(err, io.EOF) {
		return corrupt("it is too short")
	}
	return err
}

// Read returns the bytes [from:to] of a record. The record must not be trimmed during the call.
func (l *Log) Read(record Position, from, to int) ([]byte, error) {
	skipped := from / payloadSize
	at := record + Position(skipped)
	sectors := make([]byte, (sectorsFor(to)-skipped)*sectorSize)
	if err := l.transfer(l.file.ReadAt, at, sectors); err != nil {
		return nil, err
	}
	// Strip the label and checksum from each sector, reusing the same buffer for the result. This only
	// overwrites sectors that the loop has already checked.
	payload := sectors[:0]
	for sector := range slices.Chunk(sectors, sectorSize) {
		if found := decodeLabel(sector); !isSealed(sector) || found.record != record || found.position() != at {
			return nil, errIncomplete
		}
		payload = append(payload, sector[labelSize:labelSize+payloadSize]...)
		at++
	}
	return payload[from%payloadSize:][:to-from], nil
}
