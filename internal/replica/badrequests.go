package replica

import (
	"fmt"

	"github.com/godistlock/distlock/internal/replica/store"
	"github.com/hashicorp/raft"
)

// Fault (hazard 20): Raft trusts its peers. One request with a configuration that can't be decoded,
// or with an entry of an unknown type, panics the process. Entries out of order, or of a later term
// than the sender's, damage the log.
//
// Repair: the validator refuses such a request before Raft sees it.

// checkRequest returns an error if Raft can't handle the request safely.
func checkRequest(command any) error {
	switch c := command.(type) {
	case *raft.AppendEntriesRequest:
		for i, l := range c.Entries {
			if l == nil {
				return refuse("an entry is missing")
			}
			if err := store.CheckEntry(l); err != nil {
				return err
			}
			if want := c.PrevLogEntry + 1 + uint64(i); l.Index != want {
				return refuse("entry has index %d, expected %d", l.Index, want)
			}
			if l.Term > c.Term { // deposed leaders of release v0.1.0 send such requests (raft #119)
				return refuse("the leader of term %d sends an entry of term %d", c.Term, l.Term)
			}
		}
	case *raft.InstallSnapshotRequest:
		if c.SnapshotVersion != raft.SnapshotVersionMax {
			return refuse("a snapshot of version %d", c.SnapshotVersion)
		}
		if c.LastLogTerm > c.Term {
			return refuse("the leader of term %d sends a snapshot of term %d", c.Term, c.LastLogTerm)
		}
		return store.CheckConfiguration(c.Configuration)
	}
	return nil
}

func refuse(format string, args ...any) error {
	return &store.RefusedError{Reason: fmt.Sprintf(format, args...)}
}
