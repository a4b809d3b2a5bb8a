package mux

import (
	"sync"
	"time"
)

// Limits on the CPU time spent on incoming handshakes that fail. They are derived from the cost of
// the cryptography, not from network timeouts.
const (
	refillFactor = 10                     // a bucket refills at a tenth of one core
	bucketSize   = 350 * time.Millisecond // higher than every limit below

	failingBurst = 50 * time.Millisecond  // for hosts whose handshakes keep failing
	unknownBurst = 300 * time.Millisecond // for hosts with no failures
	replayBurst  = 150 * time.Millisecond // for preauthenticated hosts with manyFailures
	maxStep      = 50 * time.Millisecond  // cap per step; any excess was spent waiting for a CPU
	wakeCost     = 20 * time.Microsecond  // the system call and wake-up before each step

	manyFailures = 8
	// maxHosts limits the size of each map in a budget. When failures is full, additional hosts are
	// treated as having no failures. When proven is full, it is cleared.
	maxHosts      = 4096
	failureWindow = time.Minute // how often all failure counts are reset
)

// bucket is a token bucket of CPU time. Its debt is capped at bucketSize.
type bucket struct{ full time.Time } // when the bucket will have fully refilled

// spend charges d to the bucket and returns its total debt. A negative d is a refund.
func (b *bucket) spend(now time.Time, d time.Duration) time.Duration {
	spent := min(max(0, b.full.Sub(now))/refillFactor+d, bucketSize)
	b.full = now.Add(spent * refillFactor)
	return spent
}

// budget limits the CPU time spent on handshakes with unauthenticated peers.
//
// A handshake is preauthenticated if its first message contains a valid authenticator (see package
// tls). The budget never rejects such a handshake from a host that it remembers completing one.
// From any other host, the authenticator might be a replay. Those handshakes are charged to a
// separate bucket, so that a flood of unauthenticated connections can't lock out new members.
type budget struct {
	mu                       sync.Mutex // guards the fields below
	unauthenticated, replays bucket
	proven                   map[string]bool // hosts that have completed a handshake
	failures                 map[string]int  // by host
	since                    time.Time       // when failures was last cleared
}

// attempt tracks the cost of one handshake.
type attempt struct {
	host             string
	preauthenticated bool
	spent            time.Duration // CPU time used by its steps so far
	// limit is the debt in budget.unauthenticated at which this handshake is rejected. It is 0 until
	// allows sets it, and the more often the host has failed, the lower it is.
	limit time.Duration
}

// allows reports whether handshake a may run its next step. We check before every step, because an
// attacker could start many handshakes and then send expensive certificates on all of them
// simultaneously.
func (b *budget) allows(now time.Time, a *attempt) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if now.Sub(b.since) >= failureWindow {
		b.failures, b.since = map[string]int{}, now
	}
	if a.preauthenticated {
		return b.proven[a.host] || b.failures[a.host] < manyFailures || b.replays.spend(now, 0) < replayBurst
	}
	if a.limit == 0 { // count the attempt as a failure until it succeeds
		a.limit = failingBurst + (unknownBurst-failingBurst)/time.Duration(b.countFailure(a.host))
	}
	return b.unauthenticated.spend(now, 0) < a.limit
}

// chargeStep records the CPU time used by one step of handshake a. A preauthenticated handshake is
// only charged to a bucket if it fails, because a thousand members may connect simultaneously.
func (b *budget) chargeStep(now time.Time, a *attempt, took time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	took = min(took+wakeCost, maxStep)
	a.spent += took
	if !a.preauthenticated {
		b.unauthenticated.spend(now, took)
	}
}

// settle updates the budget when handshake a finishes. A successful outgoing handshake also marks
// its host as proven.
func (b *budget) settle(now time.Time, a *attempt, succeeded bool) {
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
			b.unauthenticated.spend(now, -a.spent) // refund the cost, since the peer is a member
		}
	case a.preauthenticated && !b.proven[a.host]:
		b.replays.spend(now, a.spent)
		b.countFailure(a.host)
	}
}

// countFailure increments host's failure count and returns the new value. b.mu must be held.
func (b *budget) countFailure(host string) int {
	n := b.failures[host] + 1
	if n > 1 || len(b.failures) < maxHosts {
		b.failures[host] = n
	}
	return n
}
