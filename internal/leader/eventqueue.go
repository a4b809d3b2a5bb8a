package leader

import (
	"slices"
	"sync"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
)

const (
	// MaxEvents bounds the events queued for a watcher. Any beyond that are dropped.
	MaxEvents  = 4096
	maxUnacked = 4 // limit on unacknowledged event messages per connection
	// maxLeaderWatches bounds the prefix watches on one leader. Any beyond that get ErrLimit.
	maxLeaderWatches = 1024

	// maxRosterEvents replaces MaxEvents for a watch on a roster (the list of one key's holders). It
	// is small because the leader has one such watch per job per process, and rereading the roster
	// makes up for any number of missed events.
	maxRosterEvents = 16
)

// An EventSink receives events in commit order. Push must not block or retain the slice.
type EventSink interface {
	Push([]wire.Event)
}

// EventQueue holds the events that a watcher hasn't read yet. The writer never blocks: when the
// queue is full, it drops events and leaves a single EventMissed in their place.
type EventQueue struct {
	Wake  chan struct{} // signals that events may be available; cap 1
	limit int

	mu   sync.Mutex   // guards the fields below
	buf  []wire.Event // holds at most limit events, plus one EventMissed
	last uint64       // Raft log index of the last pushed event
}

// NewEventQueue returns an empty queue.
func NewEventQueue() *EventQueue { return &EventQueue{Wake: make(chan struct{}, 1), limit: MaxEvents} }

// NewEventQueueFor returns an empty queue, sized for a watch on keys.
func NewEventQueueFor(keys wire.Selection) *EventQueue {
	q := NewEventQueue()
	if !keys.Prefix {
		q.limit = maxRosterEvents
	}
	return q
}

// Push appends events without blocking.
func (q *EventQueue) Push(all []wire.Event) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, e := range all {
		q.last = e.Index
		switch n := len(q.buf); {
		case n < q.limit:
			q.buf = append(q.buf, e)
		case n == q.limit && q.buf[n-1].Type != wire.EventMissed:
			q.buf = append(q.buf, missed(e))
		}
	}
	base.Wake(q.Wake)
}

// LastIndex returns the Raft log index of the last pushed event, even if that event was dropped.
func (q *EventQueue) LastIndex() uint64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.last
}

// Take removes and returns up to n events. It returns nil if the queue is empty.
func (q *EventQueue) Take(n int) []wire.Event {
	q.mu.Lock()
	defer q.mu.Unlock()
	n = min(n, len(q.buf))
	if n == 0 {
		return nil
	}
	if n == len(q.buf) {
		out := q.buf
		q.buf = nil
		return out
	}
	out := slices.Clone(q.buf[:n])
	q.buf = slices.Delete(q.buf, 0, n)
	return out
}

// missed returns the EventMissed that replaces e and the dropped events after it.
func missed(e wire.Event) wire.Event {
	return wire.Event{Type: wire.EventMissed, Index: e.Index, Time: e.Time}
}

// eventsOf converts r's events to the form that watchers receive.
func eventsOf(r *raftfsm.Result) []wire.Event {
	all := make([]wire.Event, len(r.Events))
	at := time.UnixMicro(r.Wall)
	for i, e := range r.Events {
		all[i] = wire.Event{Type: string(e.Type), Index: r.Index, Key: e.Key, Member: e.Member, Fence: e.Fence, Time: at}
	}
	return all
}
