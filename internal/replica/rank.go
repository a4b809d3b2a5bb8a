package replica

import (
	"cmp"
	"sync"

	"github.com/hashicorp/raft"
)

// Followers campaign one at a time to avoid split votes. The most up-to-date log goes first,
// because no server votes for a log that is behind its own, and ties are broken by server ID. A
// follower learns another's log position from its request for a pre-vote or a vote. If it hasn't
// received one, it assumes their logs are equal.

// logEnd identifies the last entry of a log.
type logEnd struct{ term, index uint64 }

// compare returns a positive number if l is more up to date than other, a negative number if it is
// less so, and 0 if they are equal.
func (l logEnd) compare(other logEnd) int {
	return cmp.Or(cmp.Compare(l.term, other.term), cmp.Compare(l.index, other.index))
}

// candidates records the voters' known log positions, including this server's.
type candidates struct {
	mu sync.Mutex // guards the fields below
	// after is the most recent contact with a leader. The map below only holds the positions
	// recorded since then.
	after contactID
	logs  map[raft.ServerID]logEnd
}

// record stores a voter's log position. It keeps only each voter's first position since the given
// contact with a leader. A log can grow between requests when a slow write completes, so if we kept
// later positions, two voters could each conclude that their own log is the longer one.
func (c *candidates) record(after contactID, voter raft.ServerID, log logEnd) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.after != after {
		c.after, c.logs = after, map[raft.ServerID]logEnd{}
	}
	if _, known := c.logs[voter]; !known {
		c.logs[voter] = log
	}
}

// rank returns the number of voters whose turn to campaign comes before this server's, not counting
// the leader that is suspected to have failed.
func (c *candidates) rank(voters []raft.Server, self, leader raft.ServerID) (earlier int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	own := c.logs[self]
	for _, v := range voters {
		other, known := c.logs[v.ID]
		if !known {
			other = own
		}
		order := cmp.Or(own.compare(other), cmp.Compare(v.ID, self))
		if order < 0 && v.ID != leader {
			earlier++
		}
	}
	return earlier
}
