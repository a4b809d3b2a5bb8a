package membership

import (
	"context"
	"fmt"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/leader"
)

// restartRaftInterval is the least time between two requests to a server to restart Raft. It lets
// the first restart take effect.
const restartRaftInterval = 5 * time.Second

// keepReplicasRunning calls restartRaftOn until ctx ends. It has a goroutine of its own, because a
// silent server is usually dead, and the wait for it must not delay a change of the voters.
func (mg *Manager) keepReplicasRunning(ctx context.Context, term *leader.Term) {
	asked := make(events)
	for {
		select {
		case <-time.After(time.Until(base.NextTick(reconcileInterval))):
		case <-ctx.Done():
			return
		}
		if err := mg.restartRaftOn(ctx, term, asked); err != nil && ctx.Err() == nil {
			mg.cfg.Logger.Debug("a replica is not restarted", "error", err)
		}
	}
}

// restartRaftOn asks one live server in the configuration to restart Raft, if its replica is
// silent. A late reply can tell a process that it is outside the configuration just when the leader
// adds it, and the process then stops Raft. It would look healthy, and could not replace a voter.
func (mg *Manager) restartRaftOn(ctx context.Context, term *leader.Term, asked events) error {
	conf, _, err := term.Replica.Configuration()
	if err != nil {
		return err
	}
	now := time.Now()
	self := mg.host.Facts()
	for _, m := range mg.peers.Gossip.Members() {
		// Until a process knows that the cluster is open, bootstrap decides when it runs Raft.
		isMember := m.Cluster == self.Cluster && m.Open
		stays := m.State == gossip.Alive && !m.Leaving
		shouldFollow := isMember && stays && m.Server != self.Server
		if !shouldFollow || !inConfiguration(conf, m.Server) {
			continue
		}
		wasAsked := asked.within(m.Server, restartRaftInterval) || mg.stateOf(term).addedWithin(m.Server, SilentReplicaAfter+mg.peers.Backoff())
		if wasAsked || term.SilentFor(m.Server, now) < SilentReplicaAfter {
			continue
		}
		asked.note(m.Server, restartRaftInterval)
		if err := mg.askInTime(ctx, term, m.Server); err != nil {
			return fmt.Errorf("%q is in the Raft configuration, but its replica does not answer: %w", m.Name, err)
		}
		return nil // one at a time
	}
	return nil
}
