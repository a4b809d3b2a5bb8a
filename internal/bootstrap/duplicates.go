package bootstrap

import (
	"fmt"
	"slices"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/wire"
)

// Before the bootstrap, processes that have the same Config.Name find each other by gossip. Each of
// them stops with an error that names the address of the other process. After the bootstrap, the
// leader rejects a second session with the same name.

const (
	// nameProbeEvery is the least time between two probes, so that not each event costs a dial.
	nameProbeEvery = 500 * time.Millisecond
	// shortProbeTimeout bounds a probe for a duplicate. It is short, because the suspect is usually a
	// dead instance of this process, and the start waits for the probe.
	shortProbeTimeout = 300 * time.Millisecond
)

// checkNameConflict stops this process if another process has the same name. It probes that process
// first, because gossip lists dead processes as alive for seconds. An earlier instance of this
// process is not a conflict.
func (dr *Driver) checkNameConflict() {
	if dr.machine.Joined() || time.Since(dr.nameProbedAt) < nameProbeEvery {
		return
	}
	// The order is random, so a dead instance cannot hide a live instance.
	for _, m := range gossip.LatestByAddr(dr.peers.Gossip.Members()) {
		isElsewhere := m.Instance != dr.cfg.Instance && m.Addr != dr.cfg.Addr
		if m.Name != dr.cfg.Name || !isElsewhere || m.Open {
			continue
		}
		dr.nameProbedAt = time.Now()
		dr.host.Go(func() { // ends with the timeout of the probe
			answer := dr.prober.askAt(dr.ctx, Question{Limit: shortProbeTimeout}, m.Addr)
			if answer.IsFrom(m.Instance) {
				dr.host.Fail(fmt.Errorf("%w: the process at %s is also named %q; give each process a unique name",
					base.ErrNameTaken, m.Addr, m.Name))
			}
		})
		return
	}
}

// A copied DataDir gives two processes the same server ID, and both could vote as that server. If
// the duplicates can see each other, the later process stops. A process with a stored identity
// therefore first listens for a duplicate. Meanwhile it does not announce the identity, so that no
// peer takes its address for the new address of the server.

const (
	duplicateWait  = base.ProbeTimeout // how long to listen if gossip shows no member
	duplicateEvery = 2 * time.Second   // between later checks, because each dials the suspects
	maxDuplicates  = 4                 // suspects to probe; any peer can pose as one
)

// tryUseIdentity blocks until this process may act as the stored server. It returns false if
// another process acts as that server, or if the node stops. This process then gets no session
// either.
func (dr *Driver) tryUseIdentity() bool {
	if !dr.findsNoDuplicate() {
		return false
	}
	dr.identity.unique.Store(true)
	dr.host.Announce()
	dr.host.Notify()
	return true
}

// findsNoDuplicate listens for another process that acts as the stored server. If it finds one, it
// stops the node.
func (dr *Driver) findsNoDuplicate() bool {
	t := time.NewTimer(duplicateWait)
	defer t.Stop()
	for {
		heard := slices.ContainsFunc(dr.peers.Gossip.Members(), func(m gossip.Member) bool {
			return m.Instance != dr.cfg.Instance && m.State == gossip.Alive && m.Cluster == dr.identity.ClusterID()
		})
		// After an exchange, this process knows every member that its peer knows.
		if heard && dr.peers.Gossip.Exchanged() {
			if m, ok := dr.findDuplicate(dr.suspectedDuplicates()); ok {
				dr.host.Fail(duplicateError(dr.cfg.Dir, m))
				return false
			}
			return true
		}
		select {
		case <-dr.peers.Gossip.Changed():
		case <-t.C:
			return true
		case <-dr.ctx.Done():
			return false
		}
	}
}

// suspectedDuplicates returns the processes that gossip lists with this server ID at other
// addresses. They may be earlier instances of this process that have stopped.
func (dr *Driver) suspectedDuplicates() []gossip.Member {
	return duplicatesOf(dr.identity.ServerID(), dr.cfg.Instance, dr.cfg.Addr, dr.peers.Gossip.Members())
}

func duplicatesOf(server, instance wire.UUID, addr string, members []gossip.Member) (out []gossip.Member) {
	asked := map[string]bool{addr: true}
	for _, m := range members {
		isSuspect := gossip.IsLive(m) && m.Server == server && m.Instance != instance
		if isSuspect && !asked[m.Addr] && len(out) < maxDuplicates {
			asked[m.Addr] = true
			out = append(out, m)
		}
	}
	return out
}

// findDuplicate returns the first of suspects at whose address another instance answers as this
// server. It probes them, because gossip takes seconds to notice that a process has stopped.
func (dr *Driver) findDuplicate(suspects []gossip.Member) (gossip.Member, bool) {
	answers := dr.prober.Ask(dr.ctx, Question{Limit: shortProbeTimeout}, TargetsOf(suspects...)...)
	for i, m := range suspects {
		if answers[i].ShowsDuplicate(m.Server, dr.cfg.Instance) {
			return m, true
		}
	}
	return gossip.Member{}, false
}

func duplicateError(dir string, m gossip.Member) error {
	return fmt.Errorf("%w: process %q at %s is using the identity stored in DataDir %q: the directory is a copy; give this process an empty one",
		base.ErrNameTaken, m.Name, m.Addr, dir)
}

// checkDuplicate looks for a duplicate of this server, at most once per duplicateEvery. The process
// that started later stops.
func (dr *Driver) checkDuplicate() {
	if dr.cfg.Dir == "" || time.Since(dr.duplicateProbedAt) < duplicateEvery {
		return
	}
	suspects := dr.suspectedDuplicates()
	if len(suspects) == 0 {
		return
	}
	dr.duplicateProbedAt = time.Now()
	dr.host.Go(func() { // ends with the timeouts of the probes
		m, ok := dr.findDuplicate(suspects)
		if !ok {
			return
		}
		if startedAfter(dr.started, dr.cfg.Instance, m) {
			dr.host.Fail(duplicateError(dr.cfg.Dir, m))
			return
		}
		dr.cfg.Logger.Error("another process uses a copy of DataDir: it should stop automatically; if it does not, stop it; "+
			"restart that process only with an empty directory",
			"member", m.Name, "addr", m.Addr)
	})
}

// startedAfter reports whether the given instance started after m. The instance IDs break a tie.
// If two clocks disagree, the wrong duplicate may stop; nothing else tells them apart.
func startedAfter(started uint64, instance wire.UUID, m gossip.Member) bool {
	if started != m.Started {
		return started > m.Started
	}
	return m.Instance.Less(instance)
}
