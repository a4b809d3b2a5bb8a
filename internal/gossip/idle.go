package gossip

import (
	"sync/atomic"
	"time"

	"github.com/godistlock/distlock/internal/base"
)

// memberlist looks for broadcasts every gossipInterval, also if nothing has changed for hours.
// Those wake-ups would be most of the cost of an idle process. So its goroutine sleeps in
// GetBroadcasts while gossip is idle. memberlist's ticker then costs nothing, because no goroutine
// waits for it.
//
// A suspicion or a refutation cannot end the sleep, because memberlist does not report them to its
// delegates. They travel with the probes and their answers, and at the latest after the sleep,
// which lasts one probeInterval.

// idleSleep lets memberlist's gossip goroutine sleep while it has nothing to send.
type idleSleep struct {
	lastActivity atomic.Pointer[time.Time] // nil before the first
	wake         chan struct{}             // cap 1
	// emptyPacket is the room that memberlist offers when it gossips and has nothing to send. With a
	// probe or an answer, which must not wait, it offers less.
	emptyPacket int
}

// noteActivity ends the sleep, and prevents the next one for a probeInterval.
func (s *idleSleep) noteActivity() {
	now := time.Now()
	s.lastActivity.Store(&now)
	base.Wake(s.wake)
}

func (s *idleSleep) wasActive() bool {
	last := s.lastActivity.Load()
	return last != nil && time.Since(*last) < probeInterval
}

// clientProbeInterval replaces probeInterval at a client while its probes are answered and its list
// does not change. No lock depends on these probes, and each one wakes two processes.
const clientProbeInterval = 3 * probeInterval

// restAfterProbe delays the next probe of an idle client. It blocks the goroutine that probes,
// because memberlist's interval is fixed, and the role of a process is not.
func (g *Gossip) restAfterProbe() {
	if self := g.members.selfMeta(); self.Open && !self.inRaft() && !g.idle.wasActive() {
		_ = g.sleep(clientProbeInterval) // Close ends the probes too
	}
}

// sleep waits for d. It fails if Close ends the wait.
func (g *Gossip) sleep(d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-g.ctx.Done():
		return base.ErrClosed
	}
}

// GetBroadcasts implements memberlist.Delegate. This package has no broadcasts.
func (g *Gossip) GetBroadcasts(_, room int) [][]byte {
	defer g.cfg.Spawner.Catch(nil)
	hasMessage := room != g.idle.emptyPacket
	// A change reaches all clients of a large fleet at once, so they do not stay awake after it.
	if hasMessage || g.idle.wasActive() && !g.Partial() {
		return nil
	}
	timer := time.NewTimer(time.Until(base.NextTick(probeInterval)))
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-g.idle.wake:
	case <-g.ctx.Done():
	}
	return nil
}
