package witness

import (
	"time"

	"github.com/godistlock/distlock/internal/wire"
)

// Lease allows the leaders of one cluster to answer, because no other cluster can take the record
// over meanwhile.
//
// If the witness is down until the lease ends, the cluster pauses. Its leader answers no renewal,
// so holders lose their locks within 0.8 SessionTTL. The cluster resumes, with its detached locks,
// when the witness returns. A lease is not stored, so a voter that restarts meanwhile has none.
type Lease struct {
	Cluster    wire.UUID
	Length     time.Duration
	Ceiling    uint64        // the greatest fence that they may grant
	SessionTTL time.Duration // the longest time for which they may renew a session
}

// Lease returns what the acknowledged swap of r gives to its writer, from the start of that swap.
// t is the writer's choice, and r has at least that. A candidate waits for r.Timeout after it
// has read r. The lease is a fifth shorter, because clocks differ in rate.
func (r Record) Lease(t Times) Lease {
	return Lease{Cluster: r.Cluster, Length: leaseLength(t.Timeout), Ceiling: r.Ceiling, SessionTTL: t.SessionTTL}
}

func leaseLength(w time.Duration) time.Duration { return w / 5 * 4 }
