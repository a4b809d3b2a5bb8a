package backend

import (
	"context"
	"slices"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/gossip"
)

// Gossip passes on what it has heard, and remembers it for minutes. After a takeover, it may list
// the dead voters as live members of another cluster. So the dashboard and Status report only the
// processes that have answered a probe from that cluster.

// conflictCheckEach is how much each process of the fleet adds to the interval of refreshConflicts,
// because all of them may be dialing the same few addresses.
const conflictCheckEach = 100 * time.Millisecond

// conflictCheck is the result of probeForeignMembers.
type conflictCheck struct {
	at        time.Time
	confirmed []gossip.Member
}

// Conflicts returns the processes of another cluster that answered the latest probe, and have not
// joined this cluster since. It does not block.
func (b *Backend) Conflicts() []gossip.Member {
	last := b.conflicts.Load()
	if last == nil {
		return nil
	}
	return slices.DeleteFunc(b.peers.Gossip.ForeignMembersSinceOpening(), func(m gossip.Member) bool {
		return !slices.ContainsFunc(last.confirmed, func(c gossip.Member) bool { return c.Instance == m.Instance })
	})
}

// refreshConflicts keeps Conflicts up to date while nobody is looking at the dashboard.
func (b *Backend) refreshConflicts() {
	last := b.conflicts.Load()
	if last == nil || time.Since(last.at) >= time.Duration(b.peers.Gossip.Size())*conflictCheckEach {
		wait := b.probeForeignMembers(b.ctx, probeTimeout)
		wait()
	}
}

// probeForeignMembers begins to probe some processes that gossip has seen in another cluster, for
// at most limit. The caller must call wait, which returns the names of the updated Conflicts.
func (b *Backend) probeForeignMembers(ctx context.Context, limit time.Duration) (wait func() []string) {
	var probes base.WaitGroup
	if seen := b.peers.Gossip.ForeignMembersSinceOpening(); len(seen) > 0 {
		slices.SortStableFunc(seen, func(a, b gossip.Member) int { return b.Since.Compare(a.Since) })
		b.cfg.Spawner.GoIn(&probes, func() { // ends with limit
			confirmed := b.bootstrap.stillInTheirClusters(ctx, limit, seen[:min(len(seen), maxSampled)])
			if ctx.Err() == nil { // a cancelled probe proves nothing
				b.conflicts.Store(&conflictCheck{at: time.Now(), confirmed: confirmed})
			}
		})
	}
	return func() (names []string) {
		probes.Wait()
		for _, m := range b.Conflicts() {
			names = append(names, m.Name)
		}
		return names
	}
}
