package peers

import (
	"sync"

	"github.com/godistlock/distlock/internal/wire"
)

// A leader's fencing tokens can be behind those already granted, for example in a new cluster or
// after a voter was restored from a backup. The leader can't detect this from its own log. Each
// process therefore remembers the highest token it has received, and reports it when it connects to
// a leader.

// fenceRecord tracks the highest fencing tokens that this process has seen.
type fenceRecord struct {
	mu        sync.Mutex // guards the fields below
	seen      wire.SeenFence
	abandoned uint64 // the highest token from any cluster that this process abandoned
}

// Latest returns the highest token received from the most recent cluster, and the leadership term
// that sent it.
func (r *fenceRecord) Latest() wire.SeenFence {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.seen
}

// Highest returns the highest token that this process has received, or has seen in the state of a
// cluster that it abandoned.
func (r *fenceRecord) Highest() uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return max(r.seen.Fence, r.abandoned)
}

// Keep records the highest token of a cluster that this process is abandoning.
func (r *fenceRecord) Keep(fence uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.abandoned = max(r.abandoned, r.seen.Fence, fence)
}

// Add records the fencing tokens of the grants in outs, along with the leadership term that sent
// them. It does nothing if the term is nil. The first token from a different cluster replaces the
// recorded one even if it is lower, because a leader can only detect lost grants from a token that
// its own cluster issued.
func (r *fenceRecord) Add(outs []wire.Outcome, from *wire.Leadership) {
	if from == nil {
		return
	}
	var greatest uint64
	for i := range outs {
		if o := &outs[i]; o.Kind == wire.OutGranted || o.Kind == wire.OutAdopted {
			greatest = max(greatest, o.Fence)
		}
	}
	if greatest == 0 {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if greatest > r.seen.Fence || from.Cluster != r.seen.From.Cluster {
		r.seen = wire.SeenFence{Fence: greatest, From: *from}
	}
}
