package mux

import (
	"sync"
	"time"
)

// Limits on the processor time of incoming handshakes that do not succeed.
const (
	refillFactor = 10                     // a bucket earns a tenth of one core
	bucketSize   = 350 * time.Millisecond // exceeds every limit below

	failingBurst = 50 * time.Millisecond  // for hosts whose handshakes keep failing
	unknownBurst = 300 * time.Millisecond // for hosts without a failure
	knockedBurst = 150 * time.Millisecond // for valid knocks of hosts with manyFailures
	maxStep      = 50 * time.Millisecond  // a step that took longer has waited for a processor
	wakeCost     = 20 * time.Microsecond  // the system call and the wake-up before a step

	manyFailures  = 8
	maxHosts      = 4096 // in each map of a budget
	failureWindow = time.Minute
)

// bucket is a token bucket of processor time. It keeps no debt beyond bucketSize.
type bucket struct{ full time.Time } // when all that was spent is earned again

// spend takes d from the bucket, and returns what is spent then. A negative d is a refund.
func (b *bucket) spend(now time.Time, d time.Duration) time.Duration {
	spent := min(max(0, b.full.Sub(now))/refillFactor+d, bucketSize)
	b.full = now.Add(spent * refillFactor)
	return spent
}

// budget limits the processor time of unproven handshakes. A valid knock (see package tls) from a
// host that has ever completed a handshake is proof enough, and the budget never refuses it. From
// another host, the knock may be a replay. Replays have their own bucket, so that a flood of
// outsiders keeps no new member out.
type budget struct {
	mu                 sync.Mutex // guards the fields below
	outsiders, replays bucket
	proven             map[string]bool // hosts that have completed a handshake
	failures           map[string]int  // by host
	since              time.Time       // when failures was last emptied
}

// attempt is the account of one handshake.
type attempt struct {
	host         string
	knocked      bool
	limit, spent time.Duration // limit is set at the first step without a knock
}

// allows reports whether a may compute its next step. Each step asks, because an attacker can begin
// many handshakes and then send all its costly certificates at once.
func (b *budget) allows(now time.Time, a *attempt) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if now.Sub(b.since) >= failureWindow {
		b.failures, b.since = map[string]int{}, now
	}
	if a.knocked {
		return b.proven[a.host] || b.failures[a.host] < manyFailures || b.replays.spend(now, 0) < knockedBurst
	}
	if a.limit == 0 { // the attempt counts as failed until it succeeds
		a.limit = failingBurst + (unknownBurst-failingBurst)/time.Duration(b.countFailure(a.host))
	}
	return b.outsiders.spend(now, 0) < a.limit
}

// computed records a step of a. After a knock only a failure pays, because members come by the
// thousand.
func (b *budget) computed(now time.Time, a *attempt, took time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	took = min(took+wakeCost, maxStep)
	if a.spent += took; !a.knocked {
		b.outsiders.spend(now, took)
	}
}

// end settles the account of a. A handshake that this process has dialed can prove a host too.
func (b *budget) end(now time.Time, a *attempt, succeeded bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case succeeded:
		if b.proven == nil || len(b.proven) >= maxHosts && !b.proven[a.host] {
			b.proven = map[string]bool{}
		}
		delete(b.failures, a.host)
		if b.proven[a.host] = true; !a.knocked {
			b.outsiders.spend(now, -a.spent)
		}
	case a.knocked && !b.proven[a.host]:
		b.replays.spend(now, a.spent)
		b.countFailure(a.host)
	}
}

// countFailure counts a failure of host, and returns how many it has; b.mu is held.
func (b *budget) countFailure(host string) int {
	n := b.failures[host] + 1
	if n > 1 || len(b.failures) < maxHosts {
		b.failures[host] = n
	}
	return n
}
