// Package wal implements a single-file write-ahead log that survives power loss. Every grant in a
// durable cluster waits for an append, so an append should cost only one sync.
//
// The file is divided into slots that each hold one log segment. Slots are zero-filled before first
// use and reused after Trim. Unless the file has to grow, an append therefore changes no file
// metadata, and needs just one fdatasync and one write per segment. The design follows
// hashicorp/raft-wal.
//
// Records occupy whole 512-byte sectors, each of which is checksummed and identifies its record.
// After a power loss, a sector holds either its old or its new contents, with a valid checksum
// either way. This lets Open distinguish a torn final record, which it drops, from a flipped bit,
// which it reports.
//
// The first sector is the header: "DLKL", the version, the slot count, the oldest record, and a
// position up to which all records are durable. The 64 KiB slots start at offset 4,096. A record
// sector contains a 20-byte label, 488 bytes of data and a CRC-32C; see format.go.
//
// There are three limitations: sector writes must be atomic, the file never shrinks, and Open
// cannot detect that a disk lost its last synced writes, because the file just looks older.
package wal
