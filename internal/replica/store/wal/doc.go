// Package wal is a write-ahead log: a sequence of records in one file that survives a power loss.
// Each grant of a durable cluster waits for an append, so an append must cost only one sync.
//
// The file consists of slots, each with room for one segment of the log. A slot is filled with
// zeros before its first use, and is reused after Trim. So an append changes no metadata of the
// file, and needs one write and one fdatasync. The model is hashicorp/raft-wal.
//
// A record takes whole sectors of 512 bytes. Each sector has a checksum and names its record. After
// a power loss each sector has its old or its new content, and both have a valid checksum. So Open
// can tell a torn last record, which it drops, from a flipped bit, which it reports.
//
// The first sector is the header: "DLKL", the version, the number of slots, the oldest record, and
// a position up to which all records are durable. Slots of 64 KiB follow from byte 4,096 on. A
// sector of a record has a label of 20 bytes, 488 bytes of data and a CRC-32C; see format.go.
//
// The package has three limits. The disk must write a sector completely or not at all. The file
// never shrinks. If a disk loses its last synced writes, the file looks like an older copy, and
// Open does not detect that.
package wal
