package wire

import (
	"time"
)

const (
	// MaxEventBatch bounds the number of events in one message.
	MaxEventBatch = 256

	maxEventType = 16 // maximum length of Event.Type in bytes
)

// Event is something that happened to a key.
type Event struct {
	Type   string // a raftfsm.EventType, or EventMissed
	Index  uint64 // commit order; several events can share an index
	Key    string
	Member string
	Fence  uint64
	Time   time.Time // when it happened, on the leader's wall clock
}

// EventMissed is the type of the placeholder sent instead of dropped events. It has no key.
const EventMissed = "missed"

// EventQueued means that a request started waiting, and EventCancelled that it stopped waiting
// without being granted.
const (
	EventQueued    = "queued"
	EventCancelled = "cancelled"
)

// EventDetached means that a grant was detached and no longer belongs to a member. WatchHolders
// needs this event, but Cluster.Watch filters it out.
const EventDetached = "detached"

// Event types for a lock being granted, released by its holder, or expiring.
const (
	EventGranted  = "granted"
	EventReleased = "released"
	EventExpired  = "expired"
)

// ChangesHolders reports whether e may have changed the set of key's holders.
func (e Event) ChangesHolders(key string) bool {
	concernsWaiter := e.Type == EventQueued || e.Type == EventCancelled
	return e.Type == EventMissed || e.Key == key && !concernsWaiter
}

func writeEvents(w *Writer, all []Event) {
	w.Array(len(all))
	for _, e := range all {
		w.Array(6)
		w.String(e.Type)
		w.Uint(e.Index)
		w.String(e.Key)
		w.String(e.Member)
		w.Uint(e.Fence)
		w.Int(e.Time.UnixMicro())
	}
}

func readEvents(r *Reader) []Event {
	n := r.Array(MaxEventBatch)
	all := make([]Event, 0, min(n, r.Len()/7+1)) // an event takes at least seven bytes
	for range n {
		f := r.Fields("event", 6)
		e := Event{Type: r.String(maxEventType), Index: r.Uint(), Key: r.String(MaxKey), Member: r.Text(MaxName), Fence: r.Uint()}
		e.Time = time.UnixMicro(r.Int())
		f.End()
		if r.Err() != nil {
			return nil
		}
		all = append(all, e)
	}
	return all
}
