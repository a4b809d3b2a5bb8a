package node

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/peers"
	"github.com/godistlock/distlock/internal/wire"
)

// A watch outlives leaders and connections, but the events between two of them are lost. So a watch
// is a series of subscriptions, and an EventMissed tells the reader of each gap.

// maxWatches bounds the open calls of Watch in one process. A further call gets ErrLimit.
const maxWatches = 256

// rosterPollPause is the least time between two reads of a roster whose watch the leader refuses.
// It is long, because that leader serves over a thousand calls of RunShards.
const rosterPollPause = 5 * time.Second

// Watch returns the events of the keys that begin with prefix, in commit order. The channel is
// closed when ctx ends or the node stops. Watch returns after the leader has turned events on and
// passed a barrier, so a caller that lists the locks afterwards misses no change.
//
// A slow reader gets one EventMissed in place of the dropped events. Every reader gets one when the
// leader or the connection changes, because the events in between are lost. A listing after that
// event again misses no change.
//
// Watch returns ErrLimit if this process or the leader has too many watches.
func (n *Node) Watch(ctx context.Context, prefix string) (<-chan wire.Event, error) {
	if len(prefix) > wire.MaxKey {
		return nil, fmt.Errorf("%w: a prefix of %d bytes, no key has more than %d", base.ErrInvalid, len(prefix), wire.MaxKey)
	}
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	if err := n.beginWatch(); err != nil {
		return nil, err
	}
	return n.startWatch(ctx, wire.Selection{Key: prefix, Prefix: true}, n.endWatch)
}

// WatchRoster is like Watch for the events that change the holders of key. It never returns
// ErrLimit. A leader of an earlier release also sends other events. If it has no room for the
// watch, the reader gets an EventMissed every few seconds instead.
func (n *Node) WatchRoster(ctx context.Context, key string) (<-chan wire.Event, error) {
	return n.startWatch(ctx, wire.Selection{Key: key}, func() {})
}

// startWatch starts a watch. ended runs when the watch has ended or has failed to start.
func (n *Node) startWatch(ctx context.Context, keys wire.Selection, ended func()) (<-chan wire.Event, error) {
	w := &watch{node: n, keys: keys, queue: leader.NewEventQueue(), ended: ended}
	s, err := w.subscribe(ctx, base.ErrLimit)
	if err != nil {
		ended()
		return nil, err
	}
	s.open()
	out := make(chan wire.Event)
	started := n.Go(func() { w.run(ctx, s, out) }) // ends with ctx or the node
	if !started {
		s.close()
		ended()
		return nil, base.ErrClosed
	}
	return out, nil
}

func (n *Node) beginWatch() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	switch {
	case n.ctx.Err() != nil:
		return base.ErrClosed
	case n.watches >= maxWatches:
		return fmt.Errorf("%w: %d watches in one process (maxWatches); cancel some, or watch a common prefix", base.ErrLimit, maxWatches)
	}
	n.watches++
	return nil
}

func (n *Node) endWatch() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.watches--
}

// watch is one call of Watch or WatchRoster.
type watch struct {
	node  *Node
	keys  wire.Selection
	ended func()
	queue *leader.EventQueue
}

func (w *watch) run(ctx context.Context, s *subscription, out chan<- wire.Event) {
	defer w.ended()
	defer close(out)
	var subscriber base.WaitGroup
	defer subscriber.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer w.node.Config.Spawner.AfterDone(w.node.ctx, cancel)()
	w.node.Config.Spawner.GoIn(&subscriber, func() { w.keepSubscribed(ctx, s) }) // ends with ctx
	for {
		batch := w.queue.Take(wire.MaxEventBatch)
		if batch == nil {
			select {
			case <-w.queue.Wake:
				continue
			case <-ctx.Done():
				return
			}
		}
		for _, e := range batch {
			select {
			case out <- e:
			case <-ctx.Done():
				return
			}
		}
	}
}

// keepSubscribed subscribes again whenever the subscription ends.
func (w *watch) keepSubscribed(ctx context.Context, s *subscription) {
	for {
		select {
		case <-s.done:
		case <-ctx.Done():
		}
		s.close()
		if ctx.Err() != nil {
			return
		}
		var err error
		s, err = w.subscribe(ctx, nil)
		if err != nil {
			return // ctx has ended
		}
		// Only now does a listing include the effects of all missed events.
		s.open(wire.Event{Type: wire.EventMissed, Index: w.queue.LastIndex(), Time: w.node.Config.Hooks.Now()})
	}
}

// subscribe retries until it succeeds, ctx ends, or an attempt fails with giveUpOn, which may be
// nil. The caller opens the subscription.
func (w *watch) subscribe(ctx context.Context, giveUpOn error) (*subscription, error) {
	for round := 0; ; round++ {
		was := w.node.Peers.LeaderState()
		s, err := w.trySubscribe(ctx)
		if err == nil {
			return s, nil
		}
		if errors.Is(err, giveUpOn) {
			return nil, err
		}
		if werr := w.node.Peers.WaitRetry(ctx, was, peers.RetryPause(round)); werr != nil {
			return nil, fmt.Errorf("%w (%w; last: %w)", werr, base.ErrNoQuorum, err)
		}
	}
}

func (w *watch) trySubscribe(ctx context.Context) (*subscription, error) {
	s := w.newSubscription()
	var err error
	if term := w.node.term.Load(); term != nil && term.IsReady() {
		err = w.subscribeLocal(ctx, term, s)
	} else {
		err = w.node.streams.subscribe(ctx, s)
	}
	if err == nil {
		return s, nil
	}
	s.close()
	if !w.keys.Prefix && errors.Is(err, base.ErrLimit) {
		return w.poll(), nil
	}
	return nil, err
}

func (w *watch) newSubscription() *subscription {
	return &subscription{keys: w.keys, to: w.queue, early: leader.NewEventQueue(), done: make(chan struct{})}
}

// subscribeLocal subscribes at the term of this process.
func (w *watch) subscribeLocal(ctx context.Context, term *leader.Term, s *subscription) error {
	ctx, cancel := context.WithTimeout(ctx, base.CallTimeout)
	defer cancel()
	s.end = func() { term.Unsubscribe(s) }
	if err := term.Subscribe(ctx, s, w.keys, s.finish); err != nil {
		return err
	}
	n := w.node
	n.Go(func() { // ends with the subscription
		n.Peers.AwaitSuccessor(n.ctx, n.Identity.ServerID(), term.Number, s.done)
		s.finish()
	})
	return nil
}

// poll returns a subscription without events that ends after a pause. The next one begins with
// EventMissed, so the reader then reads the state again.
func (w *watch) poll() *subscription {
	s := w.newSubscription()
	timer := w.node.Config.Spawner.AfterFunc(rosterPollPause+base.Jitter(rosterPollPause), s.finish)
	s.end = func() { timer.Stop() }
	return s
}

// subscription is the part of a watch that one leadership term serves.
type subscription struct {
	keys wire.Selection
	id   uint64        // within its stream
	done chan struct{} // closed when the term or the connection ends
	once sync.Once
	end  func() // unsubscribes at the leader; may be nil

	mu     sync.Mutex // guards the fields below
	to     *leader.EventQueue
	early  *leader.EventQueue // events that arrived before open; nil afterwards
	closed bool
}

var _ leader.EventSink = (*subscription)(nil)

func (s *subscription) Push(all []wire.Event) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.closed:
	case s.early != nil:
		s.early.Push(all)
	default:
		s.to.Push(all)
	}
}

// open forwards first, then the buffered events, and from then on all new events.
func (s *subscription) open(first ...wire.Event) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.to.Push(first)
	for batch := s.early.Take(wire.MaxEventBatch); batch != nil; batch = s.early.Take(wire.MaxEventBatch) {
		s.to.Push(batch)
	}
	s.early = nil
}

func (s *subscription) finish() { s.once.Do(func() { close(s.done) }) }

// close ends the subscription. No events are forwarded afterwards.
func (s *subscription) close() {
	s.finish()
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()
	if s.end != nil {
		s.end()
	}
}
