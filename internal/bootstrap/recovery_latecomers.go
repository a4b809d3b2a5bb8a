package bootstrap

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/peers"
	"github.com/godistlock/distlock/internal/wire"
)

// latecomers records which instances have been told that a cluster has ended.
type latecomers struct {
	mu   sync.Mutex // guards told
	told map[wire.UUID]time.Time
	busy atomic.Bool
}

func newLatecomers() *latecomers { return &latecomers{told: make(map[wire.UUID]time.Time)} }

// due reports whether m has to be told now.
func (l *latecomers) due(m gossip.Member, ended wire.UUID) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	at, told := l.told[m.Instance]
	return gossip.IsLive(m) && (!told || m.Cluster == ended && time.Since(at) >= recoverEvery)
}

func (l *latecomers) note(instance wire.UUID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.told[instance] = time.Now()
}

// tellLatecomers notifies other processes after this process has found that its cluster has ended.
// Some processes try to join that cluster, because gossip still lists its dead members.
func (dr *Driver) tellLatecomers() {
	r := &dr.recovery
	if r.ended.Cluster.IsZero() || time.Since(r.endedAt) > tellEndedFor || r.told.busy.Load() {
		return
	}
	ev, told := r.ended, r.told
	var due []gossip.Member
	for _, m := range dr.peers.Gossip.Members() {
		if m.Instance != dr.cfg.Instance && told.due(m, ev.Cluster) {
			due = append(due, m)
		}
	}
	if len(due) == 0 {
		return
	}
	told.busy.Store(true)
	dr.host.Go(func() { // ends with the timeouts of the calls
		defer told.busy.Store(false)
		peers.ForEach(due, func(m gossip.Member) {
			// Another process may have this address now. It has to know too.
			if _, err := dr.peers.CallAddr(dr.ctx, m.Addr, wire.UUID{}, wire.CallClusterEnded, EncodeClusterEnded(ev)); err == nil {
				told.note(m.Instance)
			}
		})
	})
}

// withoutEnded returns members except those of clusters that this process has given up, also before
// a restart. A cluster that has a leader was given up by mistake, so its members stay.
func (dr *Driver) withoutEnded(members []gossip.Member) []gossip.Member {
	ended := slices.DeleteFunc(dr.self.EndedClusters.Latest(MaxRecent), func(cluster wire.UUID) bool {
		return slices.ContainsFunc(members, func(m gossip.Member) bool { return m.Cluster == cluster && m.Leader && gossip.IsLive(m) })
	})
	if len(ended) == 0 {
		return members
	}
	return slices.DeleteFunc(slices.Clone(members), func(m gossip.Member) bool { return slices.Contains(ended, m.Cluster) })
}
