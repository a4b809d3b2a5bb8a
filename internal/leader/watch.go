package leader

import (
	"context"
	"fmt"
	"strings"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
)

var errTooManyWatches = fmt.Errorf("%w: %d watches across the cluster (maxLeaderWatches); cancel some, or watch from fewer processes", base.ErrLimit, maxLeaderWatches)

// Subscribe starts sending events to sink: either all events under a prefix, or those that change
// one key's holders. The watch lasts until Unsubscribe is called or the term ends. The notify
// callback runs when the term ends. Subscribe enables events and then waits for a Barrier, so a
// caller that reads the state afterwards can't miss a change.
//
// Only the number of prefix watches is limited here, because every event has to be compared with
// each of them. Watches on one key's holders belong to jobs, which have their own limits.
func (t *Term) Subscribe(ctx context.Context, sink EventSink, keys wire.Selection, notify func()) error {
	if !t.tryCallOnEnd(sink, notify) {
		return ErrNotLeader
	}
	if err := t.addWatch(sink, keys); err != nil {
		t.cancelOnEnd(sink)
		return err
	}
	if err := t.Barrier(ctx); err != nil {
		t.Unsubscribe(sink)
		return err
	}
	return nil
}

func (t *Term) addWatch(sink EventSink, keys wire.Selection) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case t.onEnd == nil:
		return ErrNotLeader
	case keys.Prefix && len(t.watches) >= maxLeaderWatches:
		return errTooManyWatches
	}
	if t.watchCountLocked() == 0 {
		// The FSM starts producing events with its next batch of entries. Subscribe proposes its barrier
		// afterwards, so every entry after the barrier produces events.
		t.Replica.FSM.Watch(true)
	}
	if keys.Prefix {
		t.watches[sink] = keys.Key
	} else {
		t.addRosterWatchLocked(sink, keys.Key)
	}
	return nil
}

// Unsubscribe cancels sink's watch, if it has one.
func (t *Term) Unsubscribe(sink EventSink) {
	t.cancelOnEnd(sink)
	t.mu.Lock()
	defer t.mu.Unlock()
	// A term that has ended has no watches. Return early, so that we don't disable events that the
	// next term may have enabled.
	if t.watchCountLocked() == 0 {
		return
	}
	delete(t.watches, sink)
	t.removeRosterWatchLocked(sink)
	if t.watchCountLocked() == 0 {
		t.Replica.FSM.Watch(false)
	}
}

// endWatchesLocked runs once, when the term ends. The next term re-enables events for its own
// watches.
func (t *Term) endWatchesLocked() {
	if t.watchCountLocked() > 0 {
		t.Replica.FSM.Watch(false)
	}
	t.watches = nil
	t.rosters = nil
	t.rosterWatches = nil
}

// pushEventsLocked pushes r's events to the matching watches.
func (t *Term) pushEventsLocked(r *raftfsm.Result) {
	if len(r.Events) == 0 || t.watchCountLocked() == 0 {
		return
	}
	all := eventsOf(r)
	t.pushToRostersLocked(all)
	var some []wire.Event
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
	return t.watchCountLocked()
}

func (t *Term) watchCountLocked() int { return len(t.watches) + len(t.rosterWatches) }
