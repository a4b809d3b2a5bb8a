package leader

import (
	"context"
	"fmt"
	"strings"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
)

var errTooManyWatches = fmt.Errorf("%w: %d watches in the whole cluster (maxLeaderWatches); end some, or watch in fewer processes", base.ErrLimit, maxLeaderWatches)

// Subscribe sends sink the events of the keys that begin with prefix, until Unsubscribe or the end
// of the term. notify runs when the term ends. Subscribe turns events on and then passes a Barrier,
// so a caller that reads the state afterwards misses no change.
func (t *Term) Subscribe(ctx context.Context, sink EventSink, prefix string, notify func()) error {
	if !t.onEndCall(sink, notify) {
		return ErrNotLeader
	}
	if err := t.addWatch(sink, prefix); err != nil {
		t.cancelOnEnd(sink)
		return err
	}
	if err := t.Barrier(ctx); err != nil {
		t.Unsubscribe(sink)
		return err
	}
	return nil
}

func (t *Term) addWatch(sink EventSink, prefix string) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case t.onEnd == nil:
		return ErrNotLeader
	case len(t.watches) >= maxLeaderWatches:
		return errTooManyWatches
	}
	if len(t.watches) == 0 {
		// This takes effect with the next batch. The barrier is proposed later, so it cannot be in an
		// earlier batch.
		t.Replica.FSM.Watch(true)
	}
	t.watches[sink] = prefix
	return nil
}

// Unsubscribe ends the watch of sink, if it has one.
func (t *Term) Unsubscribe(sink EventSink) {
	t.cancelOnEnd(sink)
	t.mu.Lock()
	defer t.mu.Unlock()
	if _, ok := t.watches[sink]; !ok {
		return
	}
	delete(t.watches, sink)
	if len(t.watches) == 0 {
		t.Replica.FSM.Watch(false)
	}
}

// endWatchesLocked runs once, when the term ends. The next term turns events on for its own
// watches.
func (t *Term) endWatchesLocked() {
	if len(t.watches) > 0 {
		t.Replica.FSM.Watch(false)
	}
	t.watches = nil
}

// pushEventsLocked pushes the events of r to the watches whose prefix matches.
func (t *Term) pushEventsLocked(r *raftfsm.Result) {
	if len(r.Events) == 0 || len(t.watches) == 0 {
		return
	}
	all := eventsOf(r)
	some := make([]wire.Event, 0, len(all))
	for sink, prefix := range t.watches {
		if prefix == "" {
			sink.Push(all)
			continue
		}
		some = some[:0]
		for _, e := range all {
			if strings.HasPrefix(e.Key, prefix) {
				some = append(some, e)
			}
		}
		if len(some) > 0 {
			sink.Push(some)
		}
	}
}

// WatchCount returns how many watches the term serves.
func (t *Term) WatchCount() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.watches)
}
