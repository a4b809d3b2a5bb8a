package backend

import (
	"context"
	"slices"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/gossip"
)

// Gossip passes on what it has heard, and remembers it for minutes. After a takeover it may so list
// the dead voters as members of another cluster. The dashboard reports a second cluster only if one
// of its processes answers now.

// probeForeignMembers begins to probe some processes that gossip has seen in another cluster, for
// at most limit. The caller must call wait, which returns the names of those that are still in it.
func (b *Backend) probeForeignMembers(ctx context.Context, limit time.Duration) (wait func() []string) {
	var names []string
	var probes base.WaitGroup
	if seen := b.peers.Gossip.ForeignMembersSinceOpening(); len(seen) > 0 {
		slices.SortStableFunc(seen, func(a, b gossip.Member) int { return b.Since.Compare(a.Since) })
		b.cfg.Spawner.GoIn(&probes, func() { // ends with limit
			names = b.bootstrap.stillInTheirClusters(ctx, limit, seen[:min(len(seen), maxSampled)])
		})
	}
	return func() []string {
		probes.Wait()
		return names
	}
}
