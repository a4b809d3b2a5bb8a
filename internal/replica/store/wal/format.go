package wal

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
)

// File layout, in bytes. The header is the first sector, and segments start at headerSpace. Every
// sector is either all zeros or ends with its own checksum.
const (
	sectorSize  = 512 // the unit that a disk writes atomically
	headerSpace = 4096
	segmentSize = 64 << 10

	segmentSectors = segmentSize / sectorSize

	labelSize   = 20
	sumSize     = 4
	payloadSize = sectorSize - labelSize - sumSize
)

// Version is the format that this package reads and writes.
const Version = 1

const magic = "DLKL"

var (
	bigEndian  = binary.BigEndian
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
)

// CorruptError means that the file is damaged in a way that a power loss cannot cause.
type CorruptError struct{ Reason string }

func (e *CorruptError) Error() string { return e.Reason }

func corrupt(format string, args ...any) error {
	return &CorruptError{fmt.Sprintf(format, args...)}
}

// VersionError means that the file's format version isn't Version.
type VersionError struct{ Version uint64 }

func (e *VersionError) Error() string { return fmt.Sprintf("unknown format %d", e.Version) }

func checksum(p []byte) uint32 { return crc32.Checksum(p, castagnoli) }

// seal writes the checksum of sector into its last bytes.
func seal(sector []byte) {
	bigEndian.PutUint32(sector[sectorSize-sumSize:], checksum(sector[:sectorSize-sumSize]))
}

func isSealed(sector []byte) bool {
	return bigEndian.Uint32(sector[sectorSize-sumSize:]) == checksum(sector[:sectorSize-sumSize])
}

func isZero(sector []byte) bool {
	var zeros [sectorSize]byte
	return bytes.Equal(sector, zeros[:])
}

// header is the content of the first sector.
type header struct {
	slots uint64   // how many segments the file has room for
	first Position // position of the oldest record
	end   Position // all records before this position are durable; more may follow
}

func (h header) encode() []byte {
	sector := make([]byte, sectorSize)
	copy(sector, magic)
	bigEndian.PutUint32(sector[4:], Version)
	bigEndian.PutUint64(sector[8:], h.slots)
	bigEndian.PutUint64(sector[16:], uint64(h.first))
	bigEndian.PutUint64(sector[24:], uint64(h.end))
	seal(sector)
	return sector
}

func decodeHeader(sector []byte) (header, error) {
	switch version := bigEndian.Uint32(sector[4:]); {
	case string(sector[:4]) != magic:
		return header{}, corrupt("it has no log header; another program may have written it")
	case !isSealed(sector):
		return header{}, corrupt("the checksum of its header does not match")
	case version != Version:
		return header{}, &VersionError{uint64(version)}
	}
	return header{
		slots: bigEndian.Uint64(sector[8:]),
		first: Position(bigEndian.Uint64(sector[16:])),
		end:   Position(bigEndian.Uint64(sector[24:])),
	}, nil
}

// label is the prefix of each sector in a record.
type label struct {
	record Position
	part   uint32 // the sector's index within the record
	length uint32 // the size of the whole record, in bytes
	sum    uint32 // the checksum of the whole record
}

func (l label) position() Position { return l.record + Position(l.part) }

func decodeLabel(sector []byte) label {
	return label{
		record: Position(bigEndian.Uint64(sector)),
		part:   bigEndian.Uint32(sector[8:]),
		length: bigEndian.Uint32(sector[12:]),
		sum:    bigEndian.Uint32(sector[16:]),
	}
}

// sectorsFor returns the number of sectors that hold length bytes.
func sectorsFor(length int) int { return (length + payloadSize - 1) / payloadSize }

// appendSectors appends to dst the sectors that store record at the given position.
func appendSectors(dst []byte, at Position, record []byte) []byte {
	sum := checksum(record)
	for part := range sectorsFor(len(record)) {
		dst = append(dst, make([]byte, sectorSize)...)
		sector := dst[len(dst)-sectorSize:]
		bigEndian.PutUint64(sector, uint64(at))
		bigEndian.PutUint32(sector[8:], uint32(part))
		bigEndian.PutUint32(sector[12:], uint32(len(record)))
		bigEndian.PutUint32(sector[16:], sum)
		copy(sector[labelSize:labelSize+payloadSize], record[part*payloadSize:])
		seal(sector)
	}
	return dst
}
