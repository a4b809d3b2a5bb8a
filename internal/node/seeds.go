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
// A leader that is in its own Peers dials the missing processes: their Peers may be shorter.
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
	var lookup chan []string // nil while none is under way; a slow one must not hold up the dials
	for missed := 0; ; {     // rounds in a row without a connection
		select {
		case <-time.After(warnEvery):
		case seeds = <-lookup:
			lookup, lookedUp = nil, time.Now()
		case <-ctx.Done():
			return
		}
		if age := time.Since(lookedUp); lookup == nil && (age >= seedsKept || missed > 1 && age >= seedsMissing) {
			found, before := make(chan []string, 1), seeds
			lookup = found
			n.spawn(func() { found <- n.seedsToWatch(ctx, before) }) // ends with its timeout
		}
		if len(seeds) == 0 || w.open.Load() > 0 || n.heldFor() == 0 {
			missed = 0
			continue
		}
		due := slices.Clone(seeds)
		if slices.Contains(seeds, n.cfg.Addr) || slices.Contains(seeds, n.cfg.SelfAddr) {
			due = n.missingSeeds(due)
		} else {
			missed++
		}
		rand.Shuffle(len(due), func(i, j int) { due[i], due[j] = due[j], due[i] })
		n.dialAll(ctx, w, due[:min(len(due), seedsAtOnce)])
	}
}

// missingSeeds returns the addrs without a living process, if they are enough to found a cluster.
// It changes addrs.
func (n *Node) missingSeeds(addrs []string) []string {
	living := map[string]bool{n.cfg.Addr: true, n.cfg.SelfAddr: true}
	for _, m := range n.members() {
		living[m.Addr] = living[m.Addr] || lives(m)
	}
	addrs = slices.DeleteFunc(addrs, func(addr string) bool { return living[addr] })
	if len(addrs) < min(n.cfg.Expect, 2) { // their Expect may be smaller too
		return nil
	}
	return addrs
}

// seedsToWatch returns the configured addresses. If the lookup finds nothing, it returns before.
func (n *Node) seedsToWatch(ctx context.Context, before []string) []string {
	ctx, cancel := context.WithTimeout(ctx, warnTimeout)
	defer cancel()
	seeds, _ := n.cfg.Seeds(ctx) // gossip asks too, and logs what fails
	if len(seeds) == 0 {
		return before
	}
	return slices.Clone(seeds)
}
