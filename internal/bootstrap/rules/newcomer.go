package rules

import (
	"time"

	"github.com/godistlock/distlock/internal/wire"
)

// A new process may see another service before its own: that one still sends to the address, or the
// own list has one address that is out of date. So it joins the cluster that its list leads to.

// NewcomerWait is how long a new process waits for its list. It covers a slow lookup and a dial.
// After that it joins any cluster, because founding another could give a lock two holders.
const NewcomerWait = 8 * time.Second

// enoughAddresses is the number of listed addresses that show a cluster as the own one.
const enoughAddresses = 2

// Newcomer is a snapshot of a process that has a list, and has never been in a cluster.
type Newcomer struct {
	Age      time.Duration
	Recorded wire.UUID         // the cluster that its witness names, or zero
	Listed   int               // the addresses of other processes
	Found    map[wire.UUID]int // at how many of those each cluster has a process
	TriedAll bool              // all lookups have worked, and each address has had its probe
}

// MayJoin reports whether n may join an open cluster now.
func (n Newcomer) MayJoin(cluster wire.UUID) bool {
	if cluster == n.Recorded || n.Age >= NewcomerWait {
		return true
	}
	found := n.Found[cluster]
	for _, others := range n.Found {
		if others > found {
			return false
		}
	}
	isEverywhere := found > 0 && found == n.Listed
	return found >= enoughAddresses || isEverywhere || n.TriedAll
}
