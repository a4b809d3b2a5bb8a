package backend

import (
	"context"
	"slices"
	"sort"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/gossip"
)

// Gossip relays secondhand information and remembers it for minutes, so after a takeover it may
// still show the dead voters as live members of another cluster. The dashboard, Status and the log
// therefore only report a process once it has confirmed to a probe that it is in that cluster.

// refreshConflicts waits conflictCheckEach per known process between checks. The interval grows
// with the number of processes, because they may all be dialing the same few addresses.
const conflictCheckEach = 100 * time.Millisecond

// conflictCheck records which processes a probe confirmed to be in another cluster, and when.
type conflictCheck struct {
	at        time.Time
	confirmed []gossip.Member
}

// Conflicts returns the processes in other clusters that responded to the latest probe and haven't
// since joined this one. It does not block.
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

// probeForeignMembers starts probing a sample of the processes that, according to gossip, belong to
// another cluster. The probes use the given timeout. The caller must call the returned function,
// which waits for the probes and returns the names of the processes that Conflicts then reports.
func (b *Backend) probeForeignMembers(ctx context.Context, limit time.Duration) (wait func() []string) {
	var probes base.WaitGroup
	if seen := b.peers.Gossip.ForeignMembersSinceOpening(); len(seen) > 0 {
		sort.SliceStable(seen, func(i, j int) bool { return seen[i].Since.After(seen[j].Since) })
		b.cfg.Spawner.GoIn(&probes, func() { // bounded by limit
			confirmed := b.formation.stillInTheirClusters(ctx, limit, seen[:min(len(seen), maxSampled)])
			if ctx.Err() == nil { // a cancelled probe proves nothing
				b.conflicts.Store(&conflictCheck{at: time.Now(), confirmed: confirmed})
			}
			for _, m := range confirmed {
				b.peers.Gossip.ConfirmForeign(m)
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
