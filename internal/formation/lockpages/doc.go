// Package lockpages lets an in-memory cluster's detached locks and cooldowns outlast it. A holder
// of such a lock may keep working after it has lost its session, so the next cluster must honor the
// lock even if no process survives.
//
// Invariant: the witness covers a lock before its caller learns of it. A change is committed first,
// and its caller then asks the leader to wait for the witness (callers.go). There are two cases:
//
//   - A short lock lasts for at most wire.ShortLimit. The record only says how long the longest one
//     lasts, and the next cluster's grace period waits that out. This takes one write after a quiet
//     period, and none while such locks are in use.
//   - A long lock is stored. The record has room for a few, and counts the pages that have the
//     others. The next cluster restores them all before its first grant (restore.go). A lock that
//     doesn't fit is refused.
//
// Each leadership term has one Keeper. It reads the pages, and then makes them follow the state
// machine. The book (book.go) tracks which lock is in which page, pages.go reads and writes them,
// verify.go notices a lost one, values.go seals the values, and record.go supplies the heartbeats.
//
// # Two leaders
//
// A deposed leader may still be writing a page, and pages name no cluster or term. Four rules keep
// it from losing a lock:
//
//   - A term reads the pages only after its first heartbeat, which keeps the record's description.
//     No earlier leader can change the number of pages after that.
//   - A write only counts once a later barrier has proven that the term still leads, under its
//     lease. Any later term or cluster therefore reads the page after that write.
//   - A term only overwrites a version that it has read after such a barrier, so it can't replace a
//     later leader's.
//   - A term only relies on copies that it has written itself, because a write of its predecessor
//     may still replace those that it has read. Nor does it drop one before it has stored another.
//
// # Time
//
// Pages are only written when their locks change, so a reader must know their age. The record has
// the uptime of its series, which each leader continues, and a page has the uptime of its last
// write. No leader can measure the time without a cluster. That time only counts as far as the
// hosts' clocks and the store's clock agree, so that no single clock can free a lock early.
//
// # Unknown locks
//
// A page may be missing, or the record of an earlier release may only say how long some locks last.
// Any key may then be held, so the next cluster grants nothing until an operator gives those locks
// up, or that time has passed.
//
// A lock that predates the witness was never promised to outlast its cluster, so it is stored as
// room allows. Until it is, the record isn't complete, and the next cluster also asks the
// survivors.
//
// See tests/model/restore.pml and tests/model/pages.pml.
package lockpages
