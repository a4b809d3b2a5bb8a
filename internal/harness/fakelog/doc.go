// Package fakelog replaces Raft in tests of the leader. Entries commit or fail when the test says
// so.
package fakelog
