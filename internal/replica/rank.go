package replica

import (
	"cmp"
	"sync"

	"github.com/hashicorp/raft"
)

// The followers campaign one after the other, so that they do not split the votes. A longer log
// comes first, because no server votes for a shorter log than its own. Equal logs come in the order
// of their IDs. A follower knows the log of another one from its request for a pre-vote. Without
// such a request it takes the logs for equal.

// logEnd identifies the last entry of a log.
type logEnd struct{ term, index uint64 }

// candidates records the logs of the voters that have asked for a pre-vote, also of this server.
type candidates struct {
	mu    sync.Mutex // guards the fields below
	after contactID  // the last contact before these requests
	logs  map[raft.ServerID]logEnd
}

// note records a request for a pre-vote. Only a voter's first one after the contact counts. A log
// grows when a slow write ends, and two voters could otherwise each take their own for the longer.
func (c *candidates) note(after contactID, voter raft.ServerID, log logEnd) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.after != after {
		c.after, c.logs = after, map[raft.ServerID]logEnd{}
	}
	if _, known := c.logs[voter]; !known {
		c.logs[voter] = log
	}
}

// rank returns how many of the voters campaign before self. The lost leader does not count.
func (c *candidates) rank(voters []raft.Server, self, leader raft.ServerID) (earlier int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	own := c.logs[self]
	for _, v := range voters {
		other, known := c.logs[v.ID]
		if !known {
			other = own
		}
		order := cmp.Or(cmp.Compare(own.term, other.term), cmp.Compare(own.index, other.index), cmp.Compare(v.ID, self))
		if order < 0 && v.ID != leader {
			earlier++
		}
	}
	return earlier
}
