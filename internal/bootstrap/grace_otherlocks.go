package bootstrap

import (
	"context"
	"maps"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/peers"
	"github.com/godistlock/distlock/internal/transport/mux"
	"github.com/godistlock/distlock/internal/wire"
)

const (
	maxOtherLocks = 4096 // records in otherClusters
	maxHeld       = 512  // records in one Reply

	// askEvery is how often the leader of a new cluster asks for other clusters.
	askEvery = 250 * time.Millisecond

	// maxForeign is how many members of other clusters are asked at a time.
	maxForeign = 8
)

// OtherLocks is the report of one process: a lock of Cluster may be held until the time Until.
type OtherLocks struct {
	Cluster  wire.UUID
	Until    time.Time
	From     string // the name of the process
	host     string // the host of the process; empty if unknown
	Instance wire.UUID
}

// otherClusters records until when locks of other clusters may be held. It keeps one record for
// each instance that has reported such locks.
type otherClusters struct {
	mu     sync.Mutex // guards latest
	latest map[wire.UUID]OtherLocks
}

// note stores l and drops expired records. When the map is full, all further instances share the
// record of the zero UUID.
func (o *otherClusters) note(l OtherLocks, now time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.latest == nil {
		o.latest = make(map[wire.UUID]OtherLocks)
	}
	maps.DeleteFunc(o.latest, func(_ wire.UUID, l OtherLocks) bool { return l.Until.Before(now) })
	of := l.Instance
	if _, known := o.latest[of]; !known && len(o.latest) >= maxOtherLocks {
		of = wire.UUID{}
	}
	if l.Until.After(o.latest[of].Until) {
		o.latest[of] = l
	}
}

// drop removes the records for which ended returns true.
func (o *otherClusters) drop(ended func(OtherLocks) bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	maps.DeleteFunc(o.latest, func(_ wire.UUID, l OtherLocks) bool { return ended(l) })
}

// dropOf removes the record of instance, unless the record is about cluster. It reports whether it
// removed a record.
func (o *otherClusters) dropOf(instance, cluster wire.UUID) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	l, known := o.latest[instance]
	if !known || l.Cluster == cluster {
		return false
	}
	delete(o.latest, instance)
	return true
}

// except returns the unexpired records of all clusters except own. If there are more than maxHeld,
// it returns only the record that expires last, without instance and host. The leader then cannot
// discard that record, and waits until it expires.
func (o *otherClusters) except(own wire.UUID, now time.Time) (held []OtherLocks) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, l := range o.latest {
		if l.Cluster != own && now.Before(l.Until) {
			held = append(held, l)
		}
	}
	if len(held) > maxHeld {
		last := GraceReply{Held: held}.last()
		last.Instance, last.host = wire.UUID{}, ""
		return []OtherLocks{last}
	}
	return held
}

// has reports whether a lock of cluster may still be held.
func (o *otherClusters) has(cluster wire.UUID) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	now := time.Now()
	for _, l := range o.latest {
		if l.Cluster == cluster && now.Before(l.Until) {
			return true
		}
	}
	return false
}

// ended returns a function that reports whether the locks of a record have ended. Two conditions
// must hold. The record's cluster has ended. And gossip shows that the process has left that
// cluster, or that a new process with the same name runs on the same host.
//
// A process closes every Done channel before it announces that it has left. The same name on
// another host proves nothing: the earlier process may be behind a partition.
func (gr *Grace) ended() func(OtherLocks) bool {
	live := make(map[string][]gossip.Member) // by name
	for _, m := range gr.peers.Gossip.Members() {
		if gossip.IsLive(m) {
			live[m.Name] = append(live[m.Name], m)
		}
	}
	return func(l OtherLocks) bool {
		return gr.self.HasEnded(l.Cluster) && slices.ContainsFunc(live[l.From], func(m gossip.Member) bool {
			return m.Cluster != l.Cluster && (m.Instance == l.Instance || l.host != "" && hostOf(m.Addr) == l.host)
		})
	}
}

// watchOtherClusters asks for the locks of other clusters until ctx ends. A cluster that has a
// leader seldom dials, so the leader of a new cluster might not hear of it when a partition heals.
func (gr *Grace) watchOtherClusters(ctx context.Context) {
	// An ordinary first start ends before the first round.
	for round, pause := 0, listenFor+askEvery; ; round, pause = round+1, askEvery {
		timeout := DialTimeout
		if round%4 == 0 { // at a flooded port a connection waits for seconds in the kernel's queue
			timeout = mux.HandshakeTimeout
		}
		select {
		case <-time.After(pause):
			// Ends with its timeouts.
			gr.host.Go(func() { gr.AskForOtherClusters(ctx, gr.self.ClusterID(), timeout) })
		case <-ctx.Done():
			return
		}
	}
}

// ForeignMembers returns some processes that gossip lists in an open cluster other than own. It
// omits clusters that are known to have ended: their members have no leader, and warn founders.
func (gr *Grace) ForeignMembers(own wire.UUID) []gossip.Member {
	all := slices.DeleteFunc(slices.Concat(gr.peers.Gossip.Members(), gr.peers.Gossip.Conflicts()), func(m gossip.Member) bool {
		return !gossip.IsLive(m) || !m.Open || m.Cluster == own || gr.self.HasEnded(m.Cluster)
	})
	rand.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	return all[:min(len(all), maxForeign)]
}

// foreignLocks returns the locks of other clusters that may still be held. It first asks the
// members of such clusters that gossip lists.
func (gr *Grace) foreignLocks(ctx context.Context) []OtherLocks {
	own := gr.self.ClusterID()
	gr.askForLocks(ctx, gr.ForeignMembers(own), own, DialTimeout)
	gr.others.drop(gr.ended())
	return gr.others.except(own, time.Now())
}

// AskForOtherClusters asks some foreign members and known addresses for their locks, and records
// the replies. It returns the name of a process whose cluster is not own and may hold locks, or "".
func (gr *Grace) AskForOtherClusters(ctx context.Context, own wire.UUID, timeout time.Duration) (name string) {
	gr.peers.RefreshSeeds(ctx, DialTimeout)
	asked := gr.ForeignMembers(own)
	for _, addr := range gr.peers.FounderAddresses() {
		asked = append(asked, gossip.Member{Meta: gossip.Meta{Addr: addr}})
	}
	return gr.askForLocks(ctx, asked, own, timeout)
}

// askForLocks dials processes, and records the locks that their answers name. It returns the name
// of a process whose cluster is not own and may have locks, or "".
func (gr *Grace) askForLocks(ctx context.Context, asked []gossip.Member, own wire.UUID, timeout time.Duration) (name string) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var mu sync.Mutex // guards name
	peers.ForEach(asked, func(m gossip.Member) {
		w := gr.peers.Identify(ctx, m.Addr)
		if w.HeldFor > 0 && w.Cluster != own {
			gr.noteLocks(w.HeldFor, OtherLocks{Cluster: w.Cluster, From: w.Name, host: hostOf(m.Addr), Instance: w.Instance})
			mu.Lock()
			defer mu.Unlock()
			name = w.Name
		}
	})
	return name
}

// hostOf returns the host of addr.
func hostOf(addr string) string {
	host, _, _ := net.SplitHostPort(addr)
	return host
}
