package leader

import (
	"context"
	"sync"

	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
)

// Every process that runs a sharded job watches the roster of the job's key, which is the list of
// its holders. A roster therefore has as many watchers as holders, and they all read it at the same
// time, for example after an election. The leader encodes it once and shares the result.

// watchedRoster holds the watchers of one key's roster (the list of its holders). Term.mu guards
// its fields.
type watchedRoster struct {
	sinks  map[EventSink]struct{}
	encode func() encodedRoster // returns the cached encoding; nil after the roster changes
}

type encodedRoster struct {
	body   []byte
	digest string
}

func (t *Term) addRosterWatchLocked(sink EventSink, key string) {
	if t.rosters[key] == nil {
		t.rosters[key] = &watchedRoster{sinks: make(map[EventSink]struct{})}
	}
	t.rosters[key].sinks[sink] = struct{}{}
	t.rosterWatches[sink] = key
}

func (t *Term) removeRosterWatchLocked(sink EventSink) {
	key, ok := t.rosterWatches[sink]
	if !ok {
		return
	}
	delete(t.rosterWatches, sink)
	delete(t.rosters[key].sinks, sink)
	if len(t.rosters[key].sinks) == 0 {
		delete(t.rosters, key)
	}
}

// pushToRostersLocked forwards each event that changes a key's holders to the watchers of that
// key's roster (its list of holders). Any other event costs a single lookup, no matter how many
// watches there are.
func (t *Term) pushToRostersLocked(all []wire.Event) {
	changes := map[string][]wire.Event{}
	for _, e := range all {
		if t.rosters[e.Key] != nil && e.ChangesHolders(e.Key) {
			changes[e.Key] = append(changes[e.Key], e)
		}
	}
	for key, events := range changes {
		roster := t.rosters[key]
		roster.encode = nil
		for sink := range roster.sinks {
			sink.Push(events)
		}
	}
}

// Roster handles a CallRoster: it waits for a Barrier, and returns the encoded list of a key's
// holders. The reply is shared between callers and must not be modified.
func (t *Term) Roster(ctx context.Context, body []byte) ([]byte, error) {
	call, err := wire.DecodeRosterCall(body)
	if err != nil {
		return nil, err
	}
	encode := func() encodedRoster { return encodeRoster(t.View(), call.Key) }
	// The cached encoding of the key's holders is only safe to use if the key was already watched
	// before the barrier. Otherwise a change of holders might not produce the event that invalidates
	// the cache.
	watched := t.watchedRoster(call.Key)
	if err := t.Barrier(ctx); err != nil {
		return nil, err
	}
	roster := t.shareEncoding(call.Key, watched, encode)()
	if roster.digest == call.Known {
		return nil, nil
	}
	return roster.body, nil
}

func (t *Term) watchedRoster(key string) *watchedRoster {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.rosters[key]
}

// shareEncoding wraps the encode function so that it runs once, and all callers share the result
// until the key's holders next change. If the roster is nil or no longer watched, shareEncoding
// returns the function unwrapped.
func (t *Term) shareEncoding(key string, roster *watchedRoster, encode func() encodedRoster) func() encodedRoster {
	t.mu.Lock()
	defer t.mu.Unlock()
	if roster == nil || t.rosters[key] != roster {
		return encode
	}
	if roster.encode == nil {
		roster.encode = sync.OnceValue(encode)
	}
	return roster.encode
}

func encodeRoster(v *raftfsm.View, key string) encodedRoster {
	var roster wire.Roster
	v.EachHolder(key, false, func(g raftfsm.GrantInfo) bool {
		roster = append(roster, wire.RosterEntry{Fence: g.Fence, Member: g.Member})
		return true
	})
	body := roster.Encode()
	return encodedRoster{body: body, digest: wire.RosterDigest(body)}
}
