package jobs

import (
	"context"
	"slices"
	"time"

	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
)

// holdersInterval is the minimum time between reads for one watch. Reads are rate-limited because
// each costs a Raft commit.
const holdersInterval = 100 * time.Millisecond

// HolderReader is the part of Reader that FollowHolders uses.
type HolderReader interface {
	Holders(ctx context.Context, key string) ([]raftfsm.GrantInfo, error)
}

// FollowHolders sends convert(holders of key) to out, first immediately and then after each change.
// A slow receiver only gets the latest state. out is closed on return.
//
// events must be a watch on key that is closed when ctx is done. The caller opens it beforehand, so
// that no change is missed.
func FollowHolders[T any](ctx context.Context, reader HolderReader, key string, events <-chan wire.Event, out chan<- T, convert func([]raftfsm.GrantInfo) T) {
	defer close(out)
	var (
		sent, latest []raftfsm.GrantInfo
		sentAny      bool
		value        T
		// receiver is the out channel while there is a value to send. Otherwise it is nil, which disables
		// the send.
		receiver chan<- T
		paused   <-chan time.Time // fires when the next read is allowed; nil if it already is
	)
	for stale := true; ; {
		if stale && paused == nil {
			var err error
			latest, err = reader.Holders(ctx, key)
			if err != nil {
				return // ctx is done, or the node has closed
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
