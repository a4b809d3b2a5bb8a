package leader

import (
	"context"
	"errors"
	"sync"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/transport/rpc"
	"github.com/godistlock/distlock/internal/wire"
)

// stream serves another process's watches. It sends from its own goroutine, so the goroutine that
// applies the log only has to queue events. Each watch has its own queue, and the queues are served
// round-robin, so a busy watch can't make the others miss events.
type stream struct {
	conn *rpc.Conn
	term *Term
	wake chan struct{} // wakes the send goroutine when a watch has events; cap 1
	acks chan struct{} // acknowledgements from the peer; cap maxUnacked

	// mu guards the fields below. Don't call Term methods while holding it: the Term holds its own
	// mutex when it pushes events, so that could deadlock.
	mu      sync.Mutex
	watches map[uint64]*peerWatch
	due     []*peerWatch // watches that may have events, in round-robin order
}

// peerWatch is one watch of a stream.
type peerWatch struct {
	stream *stream
	id     uint64
	queue  *EventQueue
	isDue  bool // the watch is in stream.due; guarded by stream.mu
}

var _ EventSink = (*peerWatch)(nil)

func (w *peerWatch) Push(all []wire.Event) {
	w.queue.Push(all)
	s := w.stream
	s.mu.Lock()
	defer s.mu.Unlock()
	if !w.isDue {
		w.isDue = true
		s.due = append(s.due, w)
		base.Wake(s.wake)
	}
}

// Watch handles CallSubscribe: it adds a watch and returns the encoded term number.
// From then on, the connection only serves watches.
//
// The caller passes a nil term if this process is not the leader. Watch uses the spawn function to
// start the goroutine that sends the events.
func (p *Conn) Watch(ctx context.Context, c *rpc.Conn, term *Term, body []byte, spawn func(func()) bool) ([]byte, error) {
	call, err := wire.DecodeSubscribeCall(body)
	if err != nil {
		return nil, err
	}
	if term == nil {
		return nil, ErrNotLeader
	}
	s, isNew := p.openStream(c, term)
	if isNew && !spawn(s.send) { // exits when the connection closes or the term ends
		return nil, ErrNotLeader
	}
	if err := s.subscribe(ctx, call); err != nil {
		return nil, watchError(err)
	}
	w := wire.NewWriter()
	w.Uint(s.term.Number)
	return w.Bytes(), nil
}

// watchError turns a rejection for too many watches into an error with the code CallErrLimit, so
// that the remote caller can recognize it.
func watchError(err error) error {
	if errors.Is(err, errTooManyWatches) {
		return &rpc.RemoteError{Code: wire.CallErrLimit, Text: err.Error()}
	}
	return err
}

// openStream returns the connection's stream, creating it if necessary. A stream is tied to one
// term, so a later term needs a new connection.
func (p *Conn) openStream(c *rpc.Conn, term *Term) (_ *stream, isNew bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.watching != nil {
		return p.watching, false
	}
	p.watching = &stream{
		conn: c, term: term,
		wake: make(chan struct{}, 1), acks: make(chan struct{}, maxUnacked), watches: make(map[uint64]*peerWatch),
	}
	return p.watching, true
}

// streamMessage handles MsgEventsAck and MsgUnsubscribe.
func (p *Conn) streamMessage(kind uint8, body []byte) error {
	p.mu.Lock()
	s := p.watching
	p.mu.Unlock()
	if s == nil {
		return ErrUnknownMessage
	}
	if kind == wire.MsgEventsAck {
		base.Wake(s.acks)
		return nil
	}
	r := wire.NewReader(body)
	id := r.Uint()
	if err := r.End(); err != nil {
		return err
	}
	s.unsubscribe(id)
	return nil
}

func (s *stream) subscribe(ctx context.Context, call wire.SubscribeCall) error {
	w := &peerWatch{stream: s, id: call.ID, queue: NewEventQueueFor(call.Keys)}
	// The callback is empty because stream.send already notifies the peer when the term ends.
	if err := s.term.Subscribe(ctx, w, call.Keys, func() {}); err != nil {
		return err
	}
	if err := s.keep(ctx, w); err != nil {
		s.term.Unsubscribe(w)
		return err
	}
	return nil
}

// keep records a watch so that unsubscribe can find it.
//
// The watch can't leak if the peer gives up on subscribing, because the peer cancels its call
// before it sends MsgUnsubscribe. Either ctx is already done and we don't record the watch, or the
// MsgUnsubscribe arrives later and finds it.
func (s *stream) keep(ctx context.Context, w *peerWatch) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := ctx.Err(); err != nil {
		return err
	}
	if s.watches[w.id] != nil {
		return ErrUnknownMessage
	}
	s.watches[w.id] = w
	return nil
}

func (s *stream) unsubscribe(id uint64) {
	if w := s.forget(id); w != nil {
		s.term.Unsubscribe(w)
	}
}

func (s *stream) forget(id uint64) *peerWatch {
	s.mu.Lock()
	defer s.mu.Unlock()
	w := s.watches[id]
	delete(s.watches, id)
	return w
}

// close cancels all watches. It runs after the connection's last call has returned.
func (s *stream) close() {
	s.mu.Lock()
	watches := s.watches
	s.watches = nil
	s.mu.Unlock()
	for _, w := range watches {
		s.term.Unsubscribe(w)
	}
}

// take removes and returns the events for one message.
func (s *stream) take() (all []wire.Delivery) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for room := wire.MaxEventBatch; room > 0 && len(s.due) > 0; {
		w := s.due[0]
		s.due = s.due[1:]
		events := w.queue.Take(room)
		if len(events) > 0 {
			all = append(all, wire.Delivery{ID: w.id, Events: events})
		}
		room -= len(events)
		w.isDue = room == 0 // the message is full, so this watch may have events left
		if w.isDue {
			s.due = append(s.due, w)
		}
	}
	return all
}

// send sends the queued events, with at most maxUnacked unacknowledged messages.
func (s *stream) send() {
	for free := maxUnacked; ; {
		var wake <-chan struct{}
		if free > 0 {
			if batch := s.take(); batch != nil {
				if s.conn.Send(wire.MsgEvents, wire.EncodeDeliveries(batch)) != nil {
					return // the connection is gone
				}
				free--
				continue
			}
			wake = s.wake
		}
		select {
		case <-wake:
		case <-s.acks:
			free = min(free+1, maxUnacked)
		case <-s.conn.Done():
			return
		case <-s.term.done:
			_ = s.conn.Send(wire.MsgTermEnded, nil) // on failure, the peer sees the connection close
			return
		}
	}
}
