package peers

import (
	"sync"

	"github.com/godistlock/distlock/internal/wire"
)

// A leader can be behind the fences that were already granted, as in a new cluster or after a voter
// was restored from a backup. Its own log cannot show that. So each process remembers the greatest
// fence that it has received, and reports it when it connects to a leader.

// fenceRecord keeps this process's SeenFence.
type fenceRecord struct {
	mu      sync.Mutex // guards the fields below
	seen    wire.SeenFence
	givenUp uint64 // the greatest fence of the clusters that this process has given up
}

// Latest returns the greatest fence received from the latest cluster, and the term that sent it.
func (r *fenceRecord) Latest() wire.SeenFence {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.seen
}

// Greatest returns the greatest fence that this process has received, or has seen in the state of a
// cluster that it has given up.
func (r *fenceRecord) Greatest() uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return max(r.seen.Fence, r.givenUp)
}

// Keep records the greatest fence of a cluster that this process gives up.
func (r *fenceRecord) Keep(fence uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.givenUp = max(r.givenUp, r.seen.Fence, fence)
}

// Add records the fences of the grants in outs, which the leadership term from has sent. It does
// nothing if from is nil. The first fence of another cluster replaces the record, even if it is
// smaller: the fences of two clusters cannot be compared.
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
