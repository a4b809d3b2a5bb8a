package witness

import (
	"sync"
	"time"
)

// etcd keeps every version of a Lease for up to ten minutes, and the whole Kubernetes cluster turns
// read-only once it has 2 GiB. A service must therefore write less than 250 MB in that time,
// whatever its load.
//
// Invariant: every write counts, but only those for pages wait. The lease never depends on the
// pace, and neither does a clean shutdown.

const (
	pacedBytesPerSecond = 410_000
	// writeOverhead is the most that etcd keeps beside the record: the rest of the Lease, and the
	// unused end of a page in its file. The "saturated" benchmark of kubewitness checks both numbers.
	writeOverhead = 2800
	// pacedBurst is how far the writes may run ahead of the pace.
	pacedBurst = time.Second
)

// A pacer limits the bytes that a process writes to the store. It does nothing until it is enabled.
// It is safe for concurrent use.
type pacer struct {
	mu        sync.Mutex // guards the fields below
	isEnabled bool
	paidAt    time.Time // when the writes so far would have ended at the pace

	waited   time.Duration // for how long writes have had to wait
	waitsEnd time.Time     // the end of the last wait that waited includes
}

func (p *pacer) enable() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.isEnabled = true
}

// count notes the write of a record with the given size.
func (p *pacer) count(size int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.isEnabled {
		cost := time.Duration(size+writeOverhead) * time.Second / pacedBytesPerSecond
		p.paidAt = time.Now().Add(max(0, time.Until(p.paidAt)) + cost)
	}
}

// delay returns how long the caller's write must wait, or 0.
func (p *pacer) delay() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	delay := time.Until(p.paidAt.Add(-pacedBurst))
	if delay <= 0 {
		return 0
	}
	p.waited += delay - max(0, time.Until(p.waitsEnd))
	p.waitsEnd = time.Now().Add(delay)
	return delay
}

// totalWait returns for how long writes have had to wait.
func (p *pacer) totalWait() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.waited
}
