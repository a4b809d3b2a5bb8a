package leader

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
)

// Each log entry costs a round trip to the followers and, with a DataDir, a disk write. One entry
// per operation would limit throughput, so concurrent operations share an entry.

const (
	// entriesInFlight bounds the entries that have been proposed but not yet applied. As soon as a
	// follower acknowledges one replication request, Raft sends it all newly proposed entries. An item
	// that the batcher hasn't proposed by then waits an extra round trip, so the bound must cover the
	// entries of two replication requests: the one in flight and the next.
	entriesInFlight = 8

	// maxRenewalDelay is how long a renewal may wait in order to share an entry. A thousand idle
	// processes renew 600 times per second, and every voter writes each entry to disk. The delay
	// doesn't shorten the session, because the process counts from when it sent the renewal, and the
	// leader from when it arrived. It only delays the acknowledgement by one round trip.
	maxRenewalDelay = base.RoundTrip
)

// maxCommandBytes is the size at which the leader stops adding timer updates to a command. The
// batcher can't enforce this limit, because a log entry always accepts its first command, however
// large.
const maxCommandBytes = wire.MaxBatchOps * wire.BytesPerOp

// item is a command that is waiting to be proposed. An item without a command is a barrier, which
// only waits for an entry proposed after it to commit.
type item struct {
	cmd  raftfsm.Command
	size wire.Cost // the operations and bytes in cmd

	// raiseTo is the value that a raftfsm.RaiseFences command advances the fencing tokens to. It is
	// sent in the log entry's Wall field, and is 0 for any other command.
	raiseTo int64
	// canWait is true if the item may wait up to maxRenewalDelay to share a log entry with others.
	canWait bool

	// lastResent is the highest sequence number in cmd that the state machine already knows. Requests
	// up to that number are resends, and need no additional memory.
	lastResent uint64
	// isDurable is true if the replicas keep their snapshots on disk, which affects the estimate of
	// the item's memory.
	isDurable bool

	// done is called once, on a goroutine of the batcher, with the command's reply or the reason why
	// its outcome is unknown. It must not block.
	done func(raftfsm.Reply, error)
}

// cost returns how much of a log entry the item takes up, measured in operations.
//
// No member could read an entry larger than raftfsm.MaxEntry, so everything has to be counted. A
// command without operations costs one, because thousands of sessions may be created at once. Bytes
// add to the cost, because a single request may have 64 keys of 1 KiB each.
func (it item) cost() int {
	if it.cmd == nil {
		return 0
	}
	return max(1, it.size.Ops) + it.size.Bytes/wire.BytesPerOp
}

// batcher collects the items that arrive while entries are in flight, and proposes them together as
// the next entry. Under light load it proposes each item immediately, unless canWait is set. Under
// heavy load the entries grow.
//
// An entry takes all barriers first, so renewals never wait behind operations. Next come standalone
// commands, from the leader itself or from RPCs, and finally operations from the client queues,
// round-robin.
type batcher struct {
	spawner   *base.Spawner
	term      uint64
	propose   func([]byte) proposal
	wall      func() time.Time
	endTerm   func()        // called when a proposal fails
	leaseLost func() bool   // true if the witness lease is lost, so no commit may be acknowledged
	format    atomic.Uint64 // the entries' format version; never decreases
	stopwatch stopwatch
	incoming  atomic.Int64 // estimated bytes of requests submitted but not yet applied

	mu       sync.Mutex     // guards the fields below
	waiting  []item         // items with a command that bypass the client queues
	barriers []item         // items without a command
	turns    []*clientQueue // non-empty queues, in round-robin order
	queued   wire.Cost      // combined cost of the operations in all client queues
	// proposed holds the estimated memory of each in-flight log entry, oldest first. Each amount is
	// subtracted from the incoming counter when its entry is applied.
	proposed []int64
	activity activity
	due      bool // true if some items must be proposed without further delay
	timed    bool // true if a call to flushDelayed is scheduled
	closed   bool
	wake     chan struct{} // wakes a worker to propose the next entry; cap 1
}

// proposal is an entry in flight. Wait blocks until its result is known.
type proposal = interface {
	Wait() (*raftfsm.Result, error)
}

func newBatcher(term uint64, propose func([]byte) proposal, wall func() time.Time, endTerm func()) *batcher {
	b := &batcher{term: term, propose: propose, wall: wall, endTerm: endTerm, leaseLost: func() bool { return false }, wake: make(chan struct{}, 1)}
	b.activity.began = time.Now()
	b.format.Store(wire.MinFormat)
	return b
}

// add queues an item for the next entry.
func (b *batcher) add(it item) {
	if !b.tryToAdd(it) {
		it.done(raftfsm.Reply{}, ErrNotLeader)
	}
}

// tryToAdd queues an item, or returns false if the batcher is closed.
func (b *batcher) tryToAdd(it item) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed {
		return false
	}
	if it.cmd == nil {
		b.barriers = append(b.barriers, it)
	} else {
		b.waiting = append(b.waiting, it)
	}
	switch {
	case !it.canWait:
		b.due = true
	case !b.due && !b.timed:
		b.timed = true
		b.spawner.AfterFunc(maxRenewalDelay, b.flushDelayed) // does nothing once the batcher is closed
	}
	if b.due {
		base.Wake(b.wake)
	}
	return true
}

// flushDelayed runs when maxRenewalDelay has elapsed, and triggers a proposal for any waiting
// items.
func (b *batcher) flushDelayed() {
	b.mu.Lock()
	b.timed = false
	b.due = len(b.barriers)+len(b.waiting)+len(b.turns) > 0
	due := b.due
	b.mu.Unlock()
	if due {
		base.Wake(b.wake)
	}
}

// run proposes entries until done is closed. Then it fails the queued items and waits for the
// entries in flight.
func (b *batcher) run(done <-chan struct{}) {
	inOrder := make(chan struct{}, 1) // a mutex, so that entries are proposed in item order
	var workers base.WaitGroup
	for range entriesInFlight {
		b.spawner.GoIn(&workers, func() { // exits once done is closed and Raft has responded
			for {
				select {
				case <-done:
					return
				case <-b.wake:
				}
				for b.commitNext(inOrder) {
				}
			}
		})
	}
	<-done
	b.close()
	workers.Wait()
}

// commitNext proposes the next entry and waits for its result. It returns false if no items are
// ready to be proposed.
func (b *batcher) commitNext(inOrder chan struct{}) bool {
	items, p := b.proposeNext(inOrder)
	if len(items) == 0 {
		return false
	}
	b.finish(items, p)
	return true
}

// proposeNext proposes the items that are due, if there are any.
func (b *batcher) proposeNext(inOrder chan struct{}) ([]item, proposal) {
	inOrder <- struct{}{}
	defer func() { <-inOrder }()
	items := b.take()
	if len(items) == 0 {
		return nil, nil
	}
	b.recordProposed(items)
	return items, b.propose(b.encode(items))
}

// recordProposed remembers how much memory the items of the next entry need, so that recordApplied
// can subtract that amount from b.incoming.
func (b *batcher) recordProposed(items []item) {
	var bytes int64
	for _, it := range items {
		bytes += it.memory()
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.proposed = append(b.proposed, bytes)
}

// recordApplied subtracts the oldest in-flight entry's memory from b.incoming, because the state
// machine now accounts for it. Doing this in batcher.finish would be too late: a caller may receive
// its grant and send another request before then.
func (b *batcher) recordApplied() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.proposed) > 0 {
		b.incoming.Add(-b.proposed[0])
		b.proposed = slices.Delete(b.proposed, 0, 1)
	}
}

// take dequeues as many items as fit into the next entry.
func (b *batcher) take() []item {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.due {
		return nil
	}
	items := b.barriers
	room := wire.MaxBatchOps
	b.barriers = nil
	most := room          // capacity for commands that bypass the client queues
	if len(b.turns) > 0 { // the client queues get at least half of the entry
		most = room / 2
	}
	n, used := 0, 0
	for n < len(b.waiting) && (n == 0 || used+b.waiting[n].cost() <= most) {
		used += b.waiting[n].cost()
		n++
	}
	items = append(items, b.waiting[:n]...)
	b.waiting = b.waiting[n:]
	if len(b.waiting) == 0 {
		b.waiting = nil // frees the array
	}
	items = b.takeTurns(items, room-used)
	// If no queue had credit left (see clientQueue.take), make another pass, which adds more credit.
	for len(items) == 0 && len(b.turns) > 0 {
		items = b.takeTurns(items, room)
	}
	b.due = len(b.waiting)+len(b.turns) > 0
	if b.due {
		base.Wake(b.wake) // another worker may be idle
	}
	return items
}

func (b *batcher) encode(items []item) []byte {
	e := raftfsm.Entry{Version: b.format.Load(), Term: b.term}
	// Put the time since the previous entry (PassTime) first, so that this time isn't deducted from
	// timers that the entry's other commands start.
	if elapsed := b.stopwatch.beginEntry(); elapsed > 0 {
		e.Commands = append(e.Commands, raftfsm.PassTime{Term: b.term, Elapsed: elapsed})
	}
	for _, it := range items {
		e.Wall = max(e.Wall, it.raiseTo)
		if it.cmd != nil {
			e.Commands = append(e.Commands, it.cmd)
		}
	}
	if e.Wall == 0 {
		e.Wall = b.wall().UnixMicro()
	}
	return e.Encode()
}

// finish waits for the proposal and passes its replies to the items, in order.
func (b *batcher) finish(items []item, p proposal) {
	r, err := p.Wait()
	b.stopwatch.finishEntry()
	if err == nil && b.leaseLost() {
		err = ErrNotLeader
	}
	if err != nil {
		b.endTerm()
		for _, it := range items {
			it.done(raftfsm.Reply{}, err)
		}
		return
	}
	next := len(r.Replies) - countCommands(items) // skips the reply to a leading PassTime command
	for _, it := range items {
		var reply raftfsm.Reply
		if it.cmd != nil {
			reply = r.Replies[next]
			next++
		}
		it.done(reply, nil)
	}
}

func countCommands(items []item) (n int) {
	for _, it := range items {
		if it.cmd != nil {
			n++
		}
	}
	return n
}

func (b *batcher) close() {
	for _, it := range b.takeRest() {
		it.done(raftfsm.Reply{}, ErrNotLeader)
	}
}

// takeRest closes the batcher, and returns the items that it will never propose.
func (b *batcher) takeRest() []item {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.closed = true
	rest := append(b.barriers, b.waiting...)
	for _, q := range b.turns {
		rest = append(rest, q.parts...)
		q.end()
	}
	b.barriers = nil
	b.waiting = nil
	b.turns = nil
	b.queued = wire.Cost{}
	return rest
}
