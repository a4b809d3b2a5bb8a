package mux

import (
	"sync"
	"time"
)

// Bounds of the processor time that incoming handshakes may cost while they fail.
const (
	handshakeShare = 0.1 // of one core; what is rejected before it costs much needs as much again

	// Processor time that may be spent at once after a quiet time: by hosts whose handshakes keep failing, by hosts without a failure, by members.
	failingBurst = 50 * time.Millisecond
	unknownBurst = 300 * time.Millisecond
	memberBurst  = 600 * time.Millisecond

	maxFailureHosts = 4096 // whose failed handshakes are counted
	failuresFor     = time.Minute
)

// Processor time that one failed handshake counts for.
const (
	firstPrice = 500 * time.Microsecond // until one has succeeded
	leastPrice = 100 * time.Microsecond
	mostPrices = 10 // of a failed one that has taken long: the machine may have been busy
)

// budget limits the processor time of failed handshakes. A handshake that succeeds costs nothing: the peer is a member, and members may come
// by the thousand. While the budget is spent, new handshakes are rejected. Members may overdraw it most, then hosts with few failures, so that
// a flood does not keep them out.
type budget struct {
	mu       sync.Mutex // guards what follows
	spent    time.Duration
	knocked  time.Duration  // the part of spent that came with a valid knock; only this keeps members out
	at       time.Time      // when spent was last reduced
	price    time.Duration  // the least time of a successful handshake: on a busy machine the others say little; 0 before the first
	failures map[string]int // of each host
	since    time.Time      // when failures was last emptied
}

// begin reports whether there is time for a handshake, and what it counts for while it has not succeeded. member says that the dialer has
// proven to be one.
func (b *budget) begin(now time.Time, host string, member bool) (price time.Duration, ok bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	earned := time.Duration(handshakeShare * float64(now.Sub(b.at)))
	b.spent, b.knocked = max(0, b.spent-earned), max(0, b.knocked-earned)
	b.at = now
	if now.Sub(b.since) >= failuresFor {
		b.failures, b.since = map[string]int{}, now
	}
	spent, least, most := b.spent, failingBurst, unknownBurst
	if member { // or somebody who repeats what a member has said to another process
		spent, least, most = b.knocked, unknownBurst/2, memberBurst
	}
	limit := least + (most-least)/time.Duration(1+b.failures[host])
	if price = b.price; price == 0 {
		price = firstPrice
	}
	if spent+price > limit {
		return 0, false
	}
	if member { // many may dial at the same time
		return 0, true
	}
	b.spent += price
	b.count(host, 1) // until it succeeds
	return price, true
}

// succeeded takes back the price of a handshake of host that took so much time.
func (b *budget) succeeded(host string, price, took time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if price > 0 {
		b.spent = max(0, b.spent-price)
		b.count(host, -1)
	}
	if took = max(took, leastPrice); b.price == 0 || took < b.price {
		b.price = took
	}
}

// failed charges for a handshake of host that has failed after so much time. Members pay the price now, others have paid it in begin. A stranger
// can make its handshake dearer than that.
func (b *budget) failed(host string, price, took time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	paid := price
	if paid == 0 {
		paid = max(b.price, leastPrice)
		b.spent += paid
		b.count(host, 1)
	}
	extra := min(max(took-paid, 0), mostPrices*paid)
	b.spent += extra
	if price == 0 {
		b.knocked += paid + extra
	}
}

// count changes the number of host's failures; b.mu is held.
func (b *budget) count(host string, change int) {
	n, ok := b.failures[host]
	if ok || len(b.failures) < maxFailureHosts {
		b.failures[host] = max(0, n+change)
	}
}
