package jobs

import (
	"context"
	"slices"
	"time"

	"github.com/godistlock/distlock/internal/wire"
)

// followMembers sends the names of the processes holding key to out, first immediately and then
// after each change. A slow receiver only gets the latest state. out is closed on return. events
// must be a watch on the key's roster that is closed when ctx is done. The caller opens it
// beforehand, so that no change is missed.
//
// Unlike FollowHolders, it applies the events to a local copy. If every member reread the whole
// list after each change, the leader's load would be quadratic in the number of members.
func followMembers(ctx context.Context, reader Reader, key string, events <-chan wire.Event, out chan<- []string) {
	defer close(out)
	var (
		roster wire.Roster
		names  []string
		// receiver is the out channel while there are new names to send. Otherwise it is nil, which
		// disables the send.
		receiver chan<- []string
		paused   <-chan time.Time // fires when the next update is allowed; nil if it already is
	)
	for changed, needsRead := true, true; ; {
		if changed && paused == nil {
			if needsRead {
				var err error
				roster, err = reader.Roster(ctx, key, roster)
				if err != nil {
					return // ctx is done, or the node has closed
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

// memberNames returns the distinct process names in roster, a list of a key's holders.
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
