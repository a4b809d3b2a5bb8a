package membership

import (
	"context"

	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/membership/planner"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/hashicorp/raft"
)

// This file gives package membership_test access to internals.

const ReconcileInterval = reconcileInterval

func (mg *Manager) RaiseFormat(l *leader.Term) { mg.raiseFormat(l) }

func (mg *Manager) SetChanging(l *leader.Term, server wire.UUID) { mg.stateOf(l).setChanging(server) }

func (mg *Manager) Bind(ctx context.Context, l *leader.Term, server wire.UUID, name string) error {
	return mg.bind(ctx, l, server, name)
}

func (mg *Manager) ReconcileNames(ctx context.Context, l *leader.Term) error {
	return mg.reconcileNames(ctx, l)
}

func (mg *Manager) PlannerView(l *leader.Term, conf raft.Configuration, index uint64) planner.Situation {
	return mg.plannerView(l, conf, index)
}

func (mg *Manager) TransferLeadership(l *leader.Term, successor wire.UUID) {
	mg.transferLeadership(l, successor)
}
