package bootstrap

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/godistlock/distlock/internal/wire"
)

// Grace keeps a new cluster from granting locks that an earlier cluster still holds.
type Grace struct {
	env
	self     *Self
	others   otherClusters // the reported locks of other clusters
	released atomic.Bool   // this process is leaving and has released its locks

	mu        sync.Mutex // guards listening
	listening time.Time  // when this process last began to listen for other clusters
}

// NewGrace returns a Grace that listens from now on.
func NewGrace(self *Self) *Grace {
	return &Grace{env: self.env, self: self, listening: time.Now()}
}

// ListenAgain restarts the period in which this process listens for other clusters.
func (gr *Grace) ListenAgain() {
	gr.mu.Lock()
	defer gr.mu.Unlock()
	gr.listening = time.Now()
}

// ForgetLocks drops the records of a cluster whose members are known to have stopped.
func (gr *Grace) ForgetLocks(cluster wire.UUID) {
	gr.peers.Gossip.ConfirmStopped(cluster)
	gr.others.drop(func(l OtherLocks) bool { return l.Cluster == cluster })
}

// NoteWelcome records the locks that a dialed process reports.
func (gr *Grace) NoteWelcome(w wire.Welcome) {
	gr.noteLocks(w.HeldFor, OtherLocks{Cluster: w.Cluster, From: w.Name, Instance: w.Instance})
}

// NoteHello records the locks that the Hello of an incoming stream reports. A sender that has
// forgotten its cluster, or is about to leave it, has given up its locks, so its record is dropped.
// This process then listens again, because other members of that cluster may still hold locks.
func (gr *Grace) NoteHello(h wire.Hello, from string) {
	if h.Group != gr.cfg.Group {
		return
	}
	holdsIn := h.Cluster
	if h.HeldFor == 0 {
		holdsIn = wire.UUID{}
	}
	if h.Kind != wire.KindRaft && gr.others.dropOf(h.Instance, holdsIn) {
		gr.ListenAgain()
	}
	gr.noteLocks(h.HeldFor, OtherLocks{Cluster: h.Cluster, From: h.Name, host: hostOf(from), Instance: h.Instance})
}

// noteLocks records that a lock of l.Cluster may be held for heldFor from now.
func (gr *Grace) noteLocks(heldFor time.Duration, l OtherLocks) {
	if heldFor > 0 && !l.Cluster.IsZero() {
		now := time.Now()
		l.Until = now.Add(heldFor)
		gr.others.note(l, now)
	}
}

// HeldFor returns for how long any process of this cluster may still rely on a lock. That is the
// longest SessionTTL, minus the time since this process lost its leader. Until that moment the
// leader may have renewed other sessions. A process that has had no session yet has only heard of
// its cluster, and reports no locks.
func (gr *Grace) HeldFor() time.Duration {
	open, lost := gr.self.Open(), gr.self.LeaderLostAt()
	if !open || !gr.host.HasSession() || gr.released.Load() {
		if gr.LeadsOthers() {
			return gr.self.ClusterTTL()
		}
		return 0
	}
	left := gr.self.ClusterTTL()
	if !lost.IsZero() {
		left -= time.Since(lost)
	}
	return max(left, 0)
}

// LeadsOthers reports whether this process is the leader and another process has a session. A
// leader that is leaving holds no lock, but it still reports the locks of those sessions. A leader
// that waits to resume counts too, so that a new cluster yields to its cluster.
func (gr *Grace) LeadsOthers() bool {
	term := gr.host.Term()
	if term == nil {
		return false
	}
	view := term.View()
	others := view.Counters().Sessions
	if _, own := view.SessionNamed(gr.cfg.Name); own {
		others--
	}
	return (others > 0 || term.BlockedReason.Load() != nil) && !view.Dissolved()
}

// InUse reports whether a lock of this process's cluster may still be held: a member has had a
// leader within the last SessionTTL. A durable cluster that is in use has not ended, even if a
// process of another cluster says so. An operator may have called Reform by mistake, on a voter
// that was partitioned from the other voters.
func (gr *Grace) InUse() bool { return gr.HeldFor() > 0 || gr.others.has(gr.self.ClusterID()) }
