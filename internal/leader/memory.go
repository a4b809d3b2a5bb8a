package leader

import (
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
)

// Each voter and standby has all locks in its memory, so too many locks would end all of them at
// once. Each of them therefore announces how much the locks may take, and the leader refuses new
// requests while one of them has no room. Requests on their way into the log count too, because a
// burst would otherwise pass before the state shows any of it.

// MemoryLimit is the Config.MaxState of a voter or standby, in bytes.
type MemoryLimit struct {
	Member string
	Limit  int64
}

// MemoryUse says how many bytes the locks take in a member.
type MemoryUse struct {
	MemoryLimit // zero if no voter or standby has a limit
	Used        int64
}

func (u MemoryUse) share() float64 { return float64(u.Used) / float64(u.Limit) }

// limitCache keeps the result of Term.MemoryLimits, which searches the list of members.
type limitCache struct {
	mu     sync.Mutex // guards the fields below
	limits []MemoryLimit
	readAt time.Time
}

func (t *Term) memoryLimits() []MemoryLimit {
	if t.MemoryLimits == nil {
		return nil
	}
	c := &t.limitCache
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.readAt) >= base.RefreshInterval {
		c.limits, c.readAt = t.MemoryLimits(), time.Now()
	}
	return c.limits
}

// Memory returns the use of the member that has filled the greatest share of its limit. If none has
// a limit, it returns the use of a replica that holds no locks itself.
func (t *Term) Memory() MemoryUse {
	fullest := MemoryUse{Used: t.Replica.FSM.MemoryIn("")}
	for i, l := range t.memoryLimits() {
		use := MemoryUse{MemoryLimit: l, Used: t.Replica.FSM.MemoryIn(l.Member)}
		if i == 0 || use.share() > fullest.share() {
			fullest = use
		}
	}
	return fullest
}

// memoryRoom is the room that a member has left for new requests.
type memoryRoom struct {
	MemoryLimit
	free int64 // bytes; negative beyond the limit
}

// leastRoom returns the least room among the members that may lack the wanted bytes. Usually size
// rules that out for all, which spares the mutex of the state machine.
func (t *Term) leastRoom(size raftfsm.Size, wanted int64) memoryRoom {
	least := memoryRoom{free: math.MaxInt64}
	incoming := t.batch.incoming.Load()
	for _, l := range t.memoryLimits() {
		if size.Memory+incoming+wanted <= l.Limit {
			continue
		}
		if free := l.Limit - incoming - t.Replica.FSM.MemoryIn(l.Member); free < least.free {
			least = memoryRoom{MemoryLimit: l, free: free}
		}
	}
	return least
}

func (r memoryRoom) refusalText() string {
	return fmt.Sprintf("the locks of the whole cluster fill the %d MiB that they may take in %q (Config.MaxState); "+
		"hold fewer at a time, or raise MaxState, which by default follows the memory limit", mebibytes(r.Limit), r.Member)
}

// warnOfRefusal logs now and then that a member has no room.
func (t *Term) warnOfRefusal(room memoryRoom) {
	if t.refusals.Due(time.Now(), room.Member) {
		t.logger.Warn("new locks are refused for lack of memory", "member", room.Member, "reason", room.refusalText())
	}
}

// mebibytes converts bytes to the nearest number of MiB.
func mebibytes(bytes int64) int64 { return (bytes>>19 + 1) / 2 }

// lastResent returns the sequence number up to which the state has the requests in ops, or 0. A
// session resends its requests in order at the start of a connection. So the first new request ends
// the search for good, which spares the mutex of the state machine.
func (t *Term) lastResent(id uint64, ops []wire.Op, q *clientQueue) (seq uint64) {
	for i := 0; i < len(ops) && !q.hasNewRequest.Load(); i++ {
		if isNew, _ := t.Replica.FSM.Adds(id, &ops[i]); isNew {
			q.hasNewRequest.Store(true)
		} else {
			seq = max(seq, ops[i].Seq)
		}
	}
	return seq
}

// memory returns the bytes that the new requests of the item will take.
func (it item) memory() (bytes int64) {
	c, _ := it.cmd.(raftfsm.Ops)
	for i := range c.Ops {
		if c.Ops[i].Seq > it.lastResent {
			bytes += raftfsm.Size{Durable: it.isDurable}.MemoryOf(c.Ops[i : i+1])
		}
	}
	return bytes
}
