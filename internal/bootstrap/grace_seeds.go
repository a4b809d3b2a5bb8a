package bootstrap

import (
	"slices"
	"time"

	"github.com/godistlock/distlock/internal/leader"
)

// Config.Peers may name only a few seeds, and the votes may have moved to other processes. If the
// seeds then restart together, none of the addresses that they know reports a cluster. They would
// bootstrap a second cluster at once. So the leader dials every configured address that is not
// connected to it, as in grace_warn.go. If the process there belongs to no cluster, the leader
// gossips with that process. No narrower rule works, because the leader cannot know Peers and
// Expect of a process that starts.
const (
	seedsAtOnce  = 8                // dials in one round; more would use up maxWarnings
	seedsKept    = 30 * time.Second // interval between two lookups of the seeds
	seedsMissing = time.Second      // the interval while a seed has no connection or no address
)

// WatchSeeds keeps the seeds in the cluster. It blocks until term ends.
func (gr *Grace) WatchSeeds(term *leader.Term) {
	ctx, end, ok := term.Context(gr.ctx)
	defer end()
	if !ok || gr.peers.SeedLookup() == nil || gr.cfg.Alone {
		return
	}
	w := newWarnings()
	w.introduce = true
	var lookedUp time.Time
	var lookup chan error // nil while no lookup runs; a slow lookup must not delay the dials
	var failed error      // the error of the latest lookup
	for next := 0; ; next += seedsAtOnce {
		due := gr.unconnected(term, w, gr.peers.SeedAddresses())
		if len(due) > 0 && gr.HeldFor() > 0 {
			inTurn := slices.Concat(due[next%len(due):], due)
			gr.dialAll(ctx, w, inTurn[:min(len(due), seedsAtOnce)])
		}
		missing := len(due) > 0 || failed != nil
		if age := time.Since(lookedUp); lookup == nil && (age >= seedsKept || missing && age >= seedsMissing) {
			done := make(chan error, 1)
			lookup = done
			gr.host.Go(func() { done <- gr.peers.LookUpSeeds(ctx) }) // ends with its timeout
		}
		select {
		case <-time.After(warnEvery):
		case failed = <-lookup:
			lookup, lookedUp = nil, time.Now()
		case <-ctx.Done():
			return
		}
	}
}

// unconnected returns the addrs that have neither a connection to term nor a connection in w. It
// does not ask gossip whether a process is alive: gossip lists a killed process as alive for
// seconds.
func (gr *Grace) unconnected(term *leader.Term, w *warnings, addrs []string) []string {
	instances := gr.host.ConnectedTo(term)
	connected := map[string]bool{gr.cfg.Addr: true, gr.cfg.SelfAddr: true}
	for _, m := range gr.peers.Gossip.Members() {
		if instances[m.Instance] {
			connected[m.Addr] = true
		}
	}
	return slices.DeleteFunc(slices.Clone(addrs), func(addr string) bool {
		_, warned := w.warned.Load(addr)
		return warned || connected[addr]
	})
}
