// Package store keeps what a Raft server must remember: its log, term, vote and snapshots, and the
// [Identity] that they belong to. A server that loses any of them can vote twice in one term, and
// lose an acknowledged grant. So the package refuses a damaged directory, and never repairs it.
// [Memory] and [MemorySnapshots] serve a process without a DataDir.
//
// The log is our own (hazard 21). raft-boltdb syncs twice for each write, and raft-wal brings in a
// part of etcd. The existing stores would also keep an application from raising raft to v1.8.0,
// because they do not build with its go-metrics.
//
// # A DataDir
//
//	distlock.lock  locked while a process uses the directory; holds its process ID
//	identity       the Identity
//	raft.db        the log and the stable values, in the format of package wal
//	snapshots/     the last two snapshots, in the layout of raft.FileSnapshotStore
//	condemned.txt  why the directory must not be used again (MarkUnusable)
//	reform         an operator's request (ConsumeReformFile)
//	given-up-ID/   the data of a cluster that the process has given up (KeepCopy)
//
// The identity and the log name each other, so that the loss of either is noticed. The log also
// records the index of the newest snapshot ([CheckSnapshots]). A new file is written under another
// name, synced and then renamed.
//
// # Formats
//
// The identity is "DLKI", a version of four bytes, a msgpack array of nine fields, and a CRC-32C.
//
// Each change of the log is one record of package wal, so it is atomic. A record is a sequence of
// msgpack values: the first and the last index after the change, all stable values or none, and the
// new entries. Memory holds the stable values and the location of each entry.
//
// All data is read with wire.NewStrictReader, because a replica that skipped a field would diverge.
// So each change of a format needs a new version, and the data of each release must still open. A
// directory of release v0.0.1 is recognized and refused; cmd/distlock-convert converts it.
//
// # Limits
//
// A member keeps one snapshot in memory, or two in a DataDir, plus the one that it is writing. If
// the log must grow on a full disk, the member stops.
//
// If another program changes an open file, the change may be detected late: a read then fails and
// the member stops. The package does not detect that copies of one directory are in use on two
// machines.
package store
