package leader

import (
	"fmt"
	"math"
	"strings"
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
//
// Detached locks can stay for days, and no restart ends them. So they are refused first, and the
// other locks have a reserve. They keep it even if the detached locks alone exceed the limit, as
// after an update that lowers it.

const (
	reservePercent = 10 // of a limit
	warningPercent = 80 // of a limit; the dashboard and the alert warn at the same share

	// notableJobPercent is the share of the locks' memory from which a refusal blames the jobs.
	notableJobPercent = 25
	// jobShareFor is how long that share is cached, because computing it visits every request.
	jobShareFor = 10 * time.Second
)

// MemoryLimit is the Config.MaxState of a voter or standby, in bytes.
type MemoryLimit struct {
	Member string
	Limit  int64
}

func (l MemoryLimit) percent(n int64) int64 { return l.Limit / 100 * n }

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

// isUsedUp reports whether requests are refused. It is true slightly before the room ends, because
// requests on their way count with the most that they can take.
func (r memoryRoom) isUsedUp() bool { return r.free <= r.percent(1) }

// memoryRooms holds the least room among the members, for detached locks and for all others.
type memoryRooms struct{ detached, attached memoryRoom }

func (r *memoryRooms) of(o *wire.Op) memoryRoom {
	if o.Detaches() {
		return r.detached
	}
	return r.attached
}

func (r *memoryRooms) take(bytes int64) {
	r.detached.free -= bytes
	r.attached.free -= bytes
}

// leastRooms returns the rooms of the members that the wanted bytes may bring near their limits,
// and warns of those that are. Usually size rules that out for all, which spares the mutex of the
// state machine.
func (t *Term) leastRooms(size raftfsm.Size, wanted int64) memoryRooms {
	unlimited := memoryRoom{free: math.MaxInt64}
	least := memoryRooms{unlimited, unlimited}
	incoming := t.batch.incoming.Load()
	for _, l := range t.memoryLimits() {
		if size.Memory+incoming+wanted < l.percent(warningPercent) {
			continue
		}
		used := t.Replica.FSM.MemoryIn(l.Member)
		t.warnIfNear(MemoryUse{l, used})
		reserve := l.percent(reservePercent)
		if free := l.Limit - used - reserve; free < least.detached.free {
			least.detached = memoryRoom{l, free}
		}
		if free := max(l.Limit-used, reserve-t.Replica.FSM.AttachedMemory()); free < least.attached.free {
			least.attached = memoryRoom{l, free}
		}
	}
	least.take(incoming)
	return least
}

// Refuses reports whether memory is lacking for new detached locks, and for all new locks.
func (t *Term) Refuses() (detached, all bool) {
	rooms := t.leastRooms(t.Replica.FSM.Size(), 0)
	return rooms.detached.isUsedUp(), rooms.attached.isUsedUp()
}

func (t *Term) warnIfNear(u MemoryUse) {
	if u.Used >= u.percent(warningPercent) && t.memoryWarnings.Due(time.Now(), "near") {
		t.logger.Warn("the locks are near their memory limit: new detached locks fail at 90%; "+
			"release the keys that are piling up (see the dashboard), or raise this member's memory limit or MaxState",
			"member", u.Member,
			"reason", fmt.Sprintf("they take %.0f%% of %d MiB (Config.MaxState)", 100*u.share(), mebibytes(u.Limit)))
	}
}

// refuseForMemory returns the answer to the request o, which lacks room. It logs that now and then.
func (t *Term) refuseForMemory(o *wire.Op, room memoryRoom) wire.Outcome {
	problem := "the locks of the whole cluster fill"
	if o.Detaches() {
		problem = "a Detached lock may not use the last tenth of"
	}
	remedy := "hold fewer at a time"
	if percent := t.jobShare.get(t.View); percent >= notableJobPercent {
		remedy = fmt.Sprintf("jobs account for %d%% of the usage, which grows with every process that registers them: "+
			"replace per-tenant jobs with RunShards", percent)
	}
	text := fmt.Sprintf("%s the %d MiB available for locks on %q (Config.MaxState); "+
		"%s, or raise MaxState, which is based on free memory by default", problem, mebibytes(room.Limit), room.Member, remedy)
	if t.memoryWarnings.Due(time.Now(), problem) {
		t.logger.Warn("new locks are refused for lack of memory", "member", room.Member, "reason", text)
	}
	return refusal(o.Seq, text)
}

// jobShare caches the percentage of the locks' memory that the records of jobs take.
type jobShare struct {
	mu      sync.Mutex // guards the fields below
	percent int64
	readAt  time.Time
}

func (s *jobShare) get(view func() *raftfsm.View) int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Since(s.readAt) < jobShareFor {
		return s.percent
	}
	var ofJobs, total int64
	view().EachRequestSize(func(key string, bytes int64) bool {
		total += bytes
		if strings.HasPrefix(key, wire.RecordPrefix) {
			ofJobs += bytes
		}
		return true
	})
	s.percent, s.readAt = 100*ofJobs/max(total, 1), time.Now()
	return s.percent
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
