package jobs

import (
	"context"
	"slices"
	"time"

	"github.com/godistlock/distlock/internal/wire"
)

// followMembers sends the processes that hold key to out, at once and after each change, and closes
// out at the end. events is a watch of the key's roster that ends with ctx. The caller opens it
// first, so that no change is missed. A slow receiver gets only the latest state.
//
// Unlike FollowHolders, it applies the events to its copy. If each member read all members after a
// change, the work of the leader would grow with the square of their number.
func followMembers(ctx context.Context, reader Reader, key string, events <-chan wire.Event, out chan<- []string) {
	defer close(out)
	var (
		roster   wire.Roster
		names    []string
		receiver chan<- []string  // nil if the receiver has the latest names
		paused   <-chan time.Time // nil if an update is allowed
	)
	for changed, needsRead := true, true; ; {
		if changed && paused == nil {
			if needsRead {
				var err error
				roster, err = reader.Roster(ctx, key, roster)
				if err != nil {
					return // ctx has ended, or the node has closed
				}
			}
			changed, needsRead = false, false
			paused = time.After(holdersInterval)
			if latest := memberNames(roster); !slices.Equal(latest, names) {
				names = latest
				receiver = out
			}
		}
		select {
		case e, open := <-events:
			if !open {
				return
			}
			if e.ChangesHolders(key) {
				applied := roster.Apply(e)
				needsRead = needsRead || !applied
				changed = true
			}
		case receiver <- names:
			receiver = nil
		case <-paused:
			paused = nil
		}
	}
}

// memberNames returns the processes in roster, each once.
func memberNames(roster wire.Roster) []string {
	names := make([]string, 0, len(roster))
	seen := make(map[string]struct{}, len(roster))
	for _, holder := range roster {
		if _, has := seen[holder.Member]; !has && holder.Member != "" {
			seen[holder.Member] = struct{}{}
			names = append(names, holder.Member)
		}
	}
	return names
}
