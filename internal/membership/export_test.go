package membership

import (
	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/wire"
)

// This file gives package membership_test access to internals.

const ReconcileInterval = reconcileInterval

func (mg *Manager) SetChanging(l *leader.Term, server wire.UUID) { mg.stateOf(l).setChanging(server) }

func (mg *Manager) TransferLeadership(l *leader.Term, successor wire.UUID) {
	mg.transferLeadership(l, successor)
}

func (mg *Manager) AskedToLeave(l *leader.Term, m gossip.Member) bool {
	ts := mg.stateOf(l)
	ts.mu.Lock()
	defer ts.mu.Unlock()
	return ts.isLeavingLocked(m)
}
