package jobs

import (
	"context"
	"slices"
	"time"

	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
)

// holdersInterval is the least time between two reads of one watch, because each read costs a
// commit.
const holdersInterval = 100 * time.Millisecond

// FollowHolders sends convert(holders of key) to out, at once and after each change, and closes out
// at the end. events is a watch of key that ends with ctx. The caller opens it first, so that no
// change is missed. A slow receiver gets only the latest state.
func FollowHolders[T any](ctx context.Context, reader Reader, key string, events <-chan wire.Event, out chan<- T, convert func([]raftfsm.GrantInfo) T) {
	defer close(out)
	var (
		sent, latest []raftfsm.GrantInfo
		sentAny      bool
		value        T
		receiver     chan<- T         // nil if the receiver has the latest state
		paused       <-chan time.Time // nil if a read is allowed
	)
	for stale := true; ; {
		if stale && paused == nil {
			var err error
			latest, err = reader.Holders(ctx, key)
			if err != nil {
				return // ctx has ended, or the node has closed
			}
			stale = false
			paused = time.After(holdersInterval)
			receiver = nil
			if !sentAny || !slices.EqualFunc(sent, latest, sameHolder) {
				value = convert(latest)
				receiver = out
			}
		}
		select {
		case e, open := <-events:
			if !open {
				return
			}
			stale = stale || e.ChangesHolders(key)
		case receiver <- value:
			sent = latest
			sentAny = true
			receiver = nil
		case <-paused:
			paused = nil
		}
	}
}

func sameHolder(a, b raftfsm.GrantInfo) bool { return a.Fence == b.Fence && a.Member == b.Member }
