package node

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"
)

// Peers may name only a few seeds, and the votes may have moved to other processes. If the seeds
// then restart together, every address that they know answers that it knows no cluster. They would
// found a second one at once. So a leader that is no seed keeps a connection to a seed, as in
// warn.go. While it has none, it dials the seeds, and gossips with those that belong to no cluster.
const (
	seedsAtOnce  = 3                // dials in one round
	seedsKept    = 30 * time.Second // between two lookups of the seeds
	seedsMissing = time.Second      // likewise, while no seed is a member
)

// watchSeeds keeps the seeds in the cluster until l is over.
func (n *Node) watchSeeds(l *lead) {
	ctx, end, ok := n.during(l)
	defer end()
	if !ok || n.cfg.Seeds == nil || n.cfg.Alone {
		return
	}
	w := newWarnings()
	w.introduce = true
	var seeds []string
	var lookedUp time.Time
	for missed := 0; ; { // rounds in a row without a connection
		select {
		case <-time.After(warnEvery):
		case <-ctx.Done():
			return
		}
		if age := time.Since(lookedUp); age >= seedsKept || missed > 1 && age >= seedsMissing {
			seeds, lookedUp = n.seedsToWatch(ctx, seeds), time.Now()
		}
		if len(seeds) == 0 || w.open.Load() > 0 || n.heldFor() == 0 {
			missed = 0
			continue
		}
		missed++
		rand.Shuffle(len(seeds), func(i, j int) { seeds[i], seeds[j] = seeds[j], seeds[i] })
		n.dialAll(ctx, w, seeds[:min(len(seeds), seedsAtOnce)])
	}
}

// seedsToWatch returns the configured addresses, or none if this process has one of them. If the
// lookup finds nothing, it returns before.
func (n *Node) seedsToWatch(ctx context.Context, before []string) []string {
	ctx, cancel := context.WithTimeout(ctx, warnTimeout)
	defer cancel()
	seeds, _ := n.cfg.Seeds(ctx) // gossip asks too, and logs what fails
	switch {
	case len(seeds) == 0:
		return before
	case slices.Contains(seeds, n.cfg.Addr) || slices.Contains(seeds, n.cfg.SelfAddr):
		return nil
	}
	return slices.Clone(seeds)
}
