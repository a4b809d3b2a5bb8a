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

// Each log entry costs a round trip to the followers, and with a DataDir a disk write. One entry
// for each operation would limit the throughput, so concurrent operations share an entry.

const (
	// entriesInFlight bounds the entries that are proposed and not applied. Raft sends a follower all
	// new entries as soon as that has answered the previous request. An item that still waits here
	// then loses a round trip, so the bound must cover two requests.
	entriesInFlight = 8

	// maxRenewalDelay is how long a renewal waits to share an entry. A thousand idle processes renew
	// 600 times per second, and all voters write each entry to disk. The delay does not shorten a
	// session: its process counts from when it sent the renewal, and the leader from when the renewal
	// arrived. It makes the answer one round trip later.
	maxRenewalDelay = base.RoundTrip
)

// maxCommandBytes bounds one command. An entry takes its first command regardless of the cost.
const maxCommandBytes = wire.MaxBatchOps * wire.BytesPerOp

// item is a command that waits for an entry. An item without a command is a barrier: it only waits
// for the commit of an entry that is proposed after it.
type item struct {
	cmd  raftfsm.Command
	size wire.Cost // the operations and bytes in cmd

	raiseTo int64 // for raftfsm.RaiseFences, which reads it from the Wall of its entry; else 0
	canWait bool  // the item may wait up to maxRenewalDelay to share an entry

	lastResent uint64 // see Term.lastResent
	isDurable  bool   // see raftfsm.Size

	// done is called once, on a goroutine of the batcher, with the command's reply or the reason why
	// its outcome is unknown. It must not block.
	done func(raftfsm.Reply, error)
}

// cost returns how much of an entry the item uses, in operations. No member could read an entry
// above raftfsm.MaxEntry. So a command without operations counts as one (thousands of sessions may
// be created at once), and bytes count too (a request may have 64 keys of 1 KiB).
func (it item) cost() int {
	if it.cmd == nil {
		return 0
	}
	return max(1, it.size.Ops) + it.size.Bytes/wire.BytesPerOp
}

// batcher collects the items that arrive while entries are in flight, and proposes them as the next
// entry. Under light load it proposes an item at once, unless the item has canWait. Under heavy
// load the entries grow.
//
// An entry first takes all barriers, so renewals never wait behind operations. Then it takes the
// commands of the leader and of calls, and then the operations of the client queues in turn.
type batcher struct {
	spawner   *base.Spawner
	term      uint64
	propose   func([]byte) proposal
	wall      func() time.Time
	endTerm   func()        // ends the term; called when a proposal fails
	leaseLost func() bool   // reports that a commit must not be answered; see Lease
	prepare   func(*item)   // sees each item before its entry is encoded, in the order of the log
	format    atomic.Uint64 // the version of the entries; it only rises
	stopwatch stopwatch
	incoming  atomic.Int64 // item.memory of all that was submitted and is not applied yet

	mu       sync.Mutex     // guards the fields below
	waiting  []item         // commands
	barriers []item         // items without a command
	turns    []*clientQueue // non-empty queues, in round-robin order
	queued   wire.Cost      // total of all client queues
	proposed []int64        // the share of incoming of each entry in flight, in order
	activity activity
	due      bool // the waiting items must be proposed now
	timed    bool // a running timer will set due
	closed   bool
	wake     chan struct{} // cap 1
}

// proposal is an entry in flight. Wait blocks until its result is known.
type proposal = interface {
	Wait() (*raftfsm.Result, error)
}

func newBatcher(term uint64, propose func([]byte) proposal, wall func() time.Time, endTerm func()) *batcher {
	b := &batcher{term: term, propose: propose, wall: wall, endTerm: endTerm, leaseLost: func() bool { return false }, wake: make(chan struct{}, 1)}
	b.activity.began = time.Now()
	b.prepare = func(*item) {}
	b.format.Store(1)
	return b
}

// add queues an item for the next entry.
func (b *batcher) add(it item) {
	if !b.tryToAdd(it) {
		it.done(raftfsm.Reply{}, ErrNotLeader)
	}
}

// tryToAdd reports false if the batcher is closed.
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

// flushDelayed makes the waiting items due after maxRenewalDelay.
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
	inOrder := make(chan struct{}, 1) // a lock that keeps the entries in the order of their items
	var workers base.WaitGroup
	for range entriesInFlight {
		b.spawner.GoIn(&workers, func() { // ends with done, once Raft has answered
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

// commitNext proposes the next entry and waits for its result. It returns false if none is due.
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
	for i := range items {
		b.prepare(&items[i])
	}
	b.noteProposed(items)
	return items, b.propose(b.encode(items))
}

// noteProposed remembers the memory of the next entry, for noteApplied.
func (b *batcher) noteProposed(items []item) {
	var bytes int64
	for _, it := range items {
		bytes += it.memory()
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.proposed = append(b.proposed, bytes)
}

// noteApplied takes the oldest entry in flight out of incoming, because the state counts it now.
// That cannot wait for finish: a caller may have its grant, and ask again, before finish runs.
func (b *batcher) noteApplied() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.proposed) > 0 {
		b.incoming.Add(-b.proposed[0])
		b.proposed = slices.Delete(b.proposed, 0, 1)
	}
}

// take removes the items of the next entry: as many as fit.
func (b *batcher) take() []item {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.due {
		return nil
	}
	items := b.barriers
	room := wire.MaxBatchOps
	b.barriers = nil
	most := room          // room for commands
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
	for len(items) == 0 && len(b.turns) > 0 { // all queues had negative credit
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
	if elapsed := b.stopwatch.beginEntry(); elapsed > 0 { // first, so that it spares new timers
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
	next := len(r.Replies) - countCommands(items) // skips the reply to PassTime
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
