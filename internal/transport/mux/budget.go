package mux

import (
	"sync"
	"time"
)

// Limits on the processor time of incoming handshakes that do not succeed. They follow from the
// cost of cryptography, and not from the timeouts of the network.
const (
	refillFactor = 10                     // a bucket earns a tenth of one core
	bucketSize   = 350 * time.Millisecond // exceeds every limit below

	failingBurst = 50 * time.Millisecond  // for hosts whose handshakes keep failing
	unknownBurst = 300 * time.Millisecond // for hosts without a failure
	replayBurst  = 150 * time.Millisecond // for preauthenticated hosts with manyFailures
	maxStep      = 50 * time.Millisecond  // a step that took longer has waited for a processor
	wakeCost     = 20 * time.Microsecond  // the system call and the wake-up before a step

	manyFailures = 8
	// maxHosts bounds each map of a budget. Further hosts count as hosts without failures, and a full
	// map of the hosts that have completed a handshake is emptied.
	maxHosts      = 4096
	failureWindow = time.Minute // the failures of all hosts are reset after this time
)

// bucket is a token bucket of processor time. It keeps no debt beyond bucketSize.
type bucket struct{ full time.Time } // when all that was spent is earned again

// spend takes d from the bucket, and returns what is spent then. A negative d is a refund.
func (b *bucket) spend(now time.Time, d time.Duration) time.Duration {
	spent := min(max(0, b.full.Sub(now))/refillFactor+d, bucketSize)
	b.full = now.Add(spent * refillFactor)
	return spent
}

// budget limits the processor time of handshakes whose dialer may be an outsider.
//
// A handshake is preauthenticated if its first message has a valid authenticator (see package tls).
// The budget never refuses such a handshake from a host that has ever completed one. From another
// host, the authenticator may be a replay. Those handshakes have their own bucket, so that a flood
// of outsiders keeps no new member out.
type budget struct {
	mu                 sync.Mutex // guards the fields below
	outsiders, replays bucket
	proven             map[string]bool // hosts that have completed a handshake
	failures           map[string]int  // by host
	since              time.Time       // when failures was last emptied
}

// attempt is the account of one handshake.
type attempt struct {
	host             string
	preauthenticated bool
	spent            time.Duration // the processor time of its steps so far
	// limit is the level of budget.outsiders from which this handshake is refused. It is 0 until
	// allows sets it, and lower for a host that has failed more often.
	limit time.Duration
}

// allows reports whether a may compute its next step. Each step asks, because an attacker can begin
// many handshakes and then send all its costly certificates at once.
func (b *budget) allows(now time.Time, a *attempt) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if now.Sub(b.since) >= failureWindow {
		b.failures, b.since = map[string]int{}, now
	}
	if a.preauthenticated {
		return b.proven[a.host] || b.failures[a.host] < manyFailures || b.replays.spend(now, 0) < replayBurst
	}
	if a.limit == 0 { // the attempt counts as failed until it succeeds
		a.limit = failingBurst + (unknownBurst-failingBurst)/time.Duration(b.countFailure(a.host))
	}
	return b.outsiders.spend(now, 0) < a.limit
}

// computed records a step of a. A preauthenticated handshake is charged only if it fails, because
// a thousand members may connect at once.
func (b *budget) computed(now time.Time, a *attempt, took time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	took = min(took+wakeCost, maxStep)
	a.spent += took
	if !a.preauthenticated {
		b.outsiders.spend(now, took)
	}
}

// end settles the account of a. A handshake that this process has dialed can prove a host too.
func (b *budget) end(now time.Time, a *attempt, succeeded bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case succeeded:
		hasNoRoom := len(b.proven) >= maxHosts && !b.proven[a.host]
		if b.proven == nil || hasNoRoom {
			b.proven = map[string]bool{}
		}
		delete(b.failures, a.host)
		b.proven[a.host] = true
		if !a.preauthenticated {
			b.outsiders.spend(now, -a.spent) // a refund, because the dialer was a member
		}
	case a.preauthenticated && !b.proven[a.host]:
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
