package world

import (
	"fmt"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/sim/simnet"
)

// Inject numbers and logs a random fault, and reports whether the caller should cause it. It
// returns false if the run omits that number, which is how the shrinker removes faults.
//
// Omitting a fault must not change the numbers or times of the others, so draw all of the fault's
// random values before calling Inject, and call it regardless of the cluster's state.
func (w *World) Inject(format string, args ...any) bool {
	text := fmt.Sprintf(format, args...)
	number, happens := w.Replay.Inject(time.Since(w.Began), text)
	if happens {
		w.Note("fault %d: %s", number, text)
	}
	return happens
}

// Crash kills the member's process. It closes the sockets first, so that no peer is notified.
func (m *Member) Crash() {
	if m.Cluster() == nil && m.Joining == nil {
		return
	}
	m.Unplug()
	if m.Joining != nil {
		m.Joining.Cancel()
		<-m.Joining.Done
		m.Joining = nil
	}
	c := m.Cluster()
	if c == nil {
		return
	}
	_ = c.Close()
	m.SetCluster(nil)
}

// Unplug performs the part of a crash that peers can observe. Unlike [Member.Crash], it doesn't
// block.
func (m *Member) Unplug() {
	m.World.History.crashed(m.Index)
	m.host().Kill(m.Instance)
}

// DieWithMachine crashes m and drops all traffic to its address, so peers see timeouts instead of
// refused connections.
func (m *Member) DieWithMachine() {
	m.World.Net.Isolate(m.IP)
	m.Crash()
}

// Pause freezes the member's sockets and clock until [Member.Thaw]. Unlike in a real pause, its
// goroutines and Go timers keep running.
func (m *Member) Pause() {
	m.World.History.setPaused(m.Index, true)
	m.host().Pause()
}

// Thaw resumes a paused member. Its clock jumps forward by the length of the pause.
func (m *Member) Thaw() {
	m.host().Resume()
	m.World.History.setPaused(m.Index, false)
}

// Overload simulates an application with many CPU-bound goroutines: each of m's goroutines is
// delayed by about lag when the network wakes it or when it yields the CPU. A real process switches
// its readers to polling under such load, so lag corresponds to about half of its scheduling lag.
// Pass 0 to remove the overload.
func (m *Member) Overload(lag time.Duration) {
	m.Lag.Store(int64(lag))
	for _, o := range m.World.Members {
		if o != m {
			m.World.Net.SetDelay(o.IP, m.IP, simnet.DefaultDelay+lag/2, lag)
		}
	}
}

// MoveTo moves a stopped member to another host, keeping its name and DataDir, as an orchestrator
// would. The other members aren't notified.
func (m *Member) MoveTo(ip string) {
	if open := m.World.Net.Open(m.IP); open != 0 {
		m.World.T.Errorf("%s leaves %d sockets open at %s", m.Config.Name, open, m.IP)
	}
	m.World.Note("%s moves from %s to %s", m.Config.Name, m.IP, ip)
	m.IP, m.Config.Bind = ip, ip+":7950"
}

// Campaign makes m start an election, if it is a voter.
func (m *Member) Campaign() {
	if c, r := m.Cluster(), m.RaftServer(); c != nil && r != nil && c.Status().Role == distlock.Voter {
		_ = r.CampaignNow() // a fault may lose the request
	}
}

// SetRTT sets the round-trip time between two groups of members.
func (w *World) SetRTT(some, others []*Member, rtt time.Duration) {
	for _, a := range some {
		for _, b := range others {
			w.Net.SetDelay(a.IP, b.IP, rtt/2, 0)
			w.Net.SetDelay(b.IP, a.IP, rtt/2, 0)
		}
	}
}
