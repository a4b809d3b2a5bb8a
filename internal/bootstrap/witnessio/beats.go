package witnessio

import (
	"maps"
	"sync"
	"time"

	"github.com/godistlock/distlock/internal/bootstrap/witness"
	"github.com/godistlock/distlock/internal/wire"
)

// This file has what a leader remembers from one beat to the next.

// beats numbers the beats of this process, so that a goroutine can wait for one that begins later.
type beats struct {
	// Each of these asks Lead for a beat, and has room for one element.
	urgent    chan struct{} // at once
	requested chan struct{} // after witness.RequestedBeatPause

	mu           sync.Mutex // guards the fields below
	begun, acked uint64
	onAck        chan struct{}   // closed and replaced by each acknowledgement
	aboutToGrant wire.Leadership // the term that ends the grace period
	series       series          // of the last beat
}

// series is a run of beats that have the same term and the same Times.
type series struct {
	term    wire.Leadership
	times   witness.Times
	first   uint64    // the number of its first beat
	ackedAt time.Time // its first acknowledgement, or zero
}

// begin returns the number of a beat that begins now.
func (b *beats) begin() uint64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.begun++
	return b.begun
}

// choose notes the term and the times of the beat number. It returns witness.Leader.SteadyFor at
// began. That must precede the commit of the beat, after which another leader may renew sessions.
func (b *beats) choose(number uint64, began time.Time, term wire.Leadership, times witness.Times) time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.series.term != term || b.series.times != times {
		b.series = series{term: term, times: times, first: number}
	}
	if b.series.ackedAt.IsZero() {
		return 0
	}
	return began.Sub(b.series.ackedAt)
}

// acknowledge notes that the witness has stored the beat number.
func (b *beats) acknowledge(number uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if number >= b.series.first && b.series.ackedAt.IsZero() {
		b.series.ackedAt = time.Now()
	}
	b.acked = max(b.acked, number)
	close(b.onAck)
	b.onAck = make(chan struct{})
}

// timeout returns the WitnessTimeout of the last beat, or 0.
func (b *beats) timeout() time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.series.times.Timeout
}

func (b *beats) state() (begun, acked uint64, onAck <-chan struct{}) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.begun, b.acked, b.onAck
}

// isAboutToGrant returns witness.Leader.AboutToGrant.
func (b *beats) isAboutToGrant(term wire.Leadership) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.aboutToGrant == term
}

func (b *beats) setAboutToGrant(term wire.Leadership) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.aboutToGrant = term
}

// describedFor is how long a leader keeps a description. A server repeats its own with each request
// for the lease, and the record keeps it.
const describedFor = time.Minute

// descriptions has the Proof and the PlatformIdentity that members have lately sent. So the first
// beat that names a new server can say how its end shows.
type descriptions struct {
	mu       sync.Mutex // guards byServer
	byServer map[wire.UUID]description
}

type description struct {
	witness.Server
	at time.Time
}

func (d *descriptions) add(s witness.Server) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.byServer == nil {
		d.byServer = make(map[wire.UUID]description)
	}
	d.byServer[s.ID] = description{Server: s, at: time.Now()}
}

// of returns the description of server, or zero.
func (d *descriptions) of(server wire.UUID) witness.Server {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.byServer[server].Server
}

func (d *descriptions) dropOld() {
	d.mu.Lock()
	defer d.mu.Unlock()
	maps.DeleteFunc(d.byServer, func(_ wire.UUID, e description) bool { return time.Since(e.at) > describedFor })
}
