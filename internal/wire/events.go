package wire

import (
	"time"
)

const (
	// MaxEventBatch bounds the events in one message.
	MaxEventBatch = 256

	maxEventType = 16 // bytes
)

// Event is something that happened to a key.
type Event struct {
	Type   string // an event type of raftfsm, or EventMissed
	Index  uint64 // commit order; several events may have one index
	Key    string
	Member string
	Fence  uint64
	Time   time.Time // the leader's wall clock
}

// EventMissed is the type of the event that replaces dropped events. It has no key.
const EventMissed = "missed"

// EventQueued and EventCancelled are the types of the events for the start of a wait, and for its
// end without a grant.
const (
	EventQueued    = "queued"
	EventCancelled = "cancelled"
)

// EventDetached is the type of the event for a grant that has lost its member, because it was
// detached. WatchHolders needs it. Cluster.Watch does not pass it on.
const EventDetached = "detached"

// The types of the events for the start of a grant, and for its two usual ends.
const (
	EventGranted  = "granted"
	EventReleased = "released"
	EventExpired  = "expired"
)

// ChangesHolders reports whether the holders of key may be different after e.
func (e Event) ChangesHolders(key string) bool {
	concernsWaiter := e.Type == EventQueued || e.Type == EventCancelled
	return e.Type == EventMissed || e.Key == key && !concernsWaiter
}

// EncodeEvents encodes the body of a MsgEvents.
func EncodeEvents(all []Event) []byte {
	w := NewWriter()
	writeEvents(w, all)
	return w.Bytes()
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

// DecodeEvents decodes the body of a MsgEvents.
func DecodeEvents(body []byte) ([]Event, error) {
	r := NewReader(body)
	all := readEvents(r)
	return all, r.End()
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
