package gossip

import (
	"sync/atomic"
	"time"

	"github.com/godistlock/distlock/internal/base"
)

// memberlist polls for broadcasts every gossipInterval, even if nothing has changed for hours.
// Those wakeups would account for most of an idle process's CPU time. To avoid them, we block
// memberlist's gossip goroutine in GetBroadcasts while there is nothing to send. Its ticker then
// costs nothing, because no goroutine is waiting on it.
//
// Suspicions and refutations can't wake the goroutine, because memberlist doesn't report them to
// its delegates. They are still piggybacked on probes and acks, and are otherwise sent when the
// sleep is over, which takes at most one probeInterval.

// idleSleep lets memberlist's gossip goroutine sleep while it has nothing to send.
type idleSleep struct {
	lastActivity atomic.Pointer[time.Time] // time of the last markActive call; nil if none
	wake         chan struct{}             // cap 1: wakes the gossip goroutine
	// emptyPacket is the space available in an empty packet, in bytes. memberlist passes a smaller
	// limit to GetBroadcasts if the packet already holds a message, such as a probe or an ack. In that
	// case GetBroadcasts must not block.
	emptyPacket int
}

// markActive wakes the gossip goroutine and keeps it awake for one probeInterval.
func (s *idleSleep) markActive() {
	now := time.Now()
	s.lastActivity.Store(&now)
	base.Wake(s.wake)
}

func (s *idleSleep) wasActive() bool {
	last := s.lastActivity.Load()
	return last != nil && time.Since(*last) < probeInterval
}

// clientProbeInterval replaces probeInterval on a client whose probes succeed and whose member list
// is stable. Probing less often is safe because no lock depends on these probes, and worthwhile
// because each one wakes up two processes.
const clientProbeInterval = 3 * probeInterval

// restAfterProbe delays an idle client's next probe by blocking memberlist's probe goroutine. We
// can't just configure a longer interval, because memberlist fixes it at startup and a process's
// role can change.
func (g *Gossip) restAfterProbe() {
	if self := g.members.selfMeta(); self.Open && !self.inRaft() && !g.idle.wasActive() {
		_ = g.sleep(clientProbeInterval) // fails only on Close, which also stops the probes
	}
}

// sleep waits for d. It returns base.ErrClosed if Close interrupts the wait.
func (g *Gossip) sleep(d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-g.ctx.Done():
		return base.ErrClosed
	}
}

// GetBroadcasts implements memberlist.Delegate. This package has no broadcasts of its own, and only
// uses the callback to block memberlist's gossip goroutine while it's idle.
func (g *Gossip) GetBroadcasts(_, room int) [][]byte {
	defer g.cfg.Spawner.Catch(nil)
	hasMessage := room != g.idle.emptyPacket
	// Stay awake after a membership change, unless this process is a client in a large fleet. There,
	// each change would keep all the clients awake at the same time.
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
