package peers

import (
	"context"
	"net"

	"github.com/godistlock/distlock/internal/wire"
)

// This file gives package peers_test access to internals.

const (
	RelayAfter     = relayAfter
	MaxRelayRoutes = maxRelayRoutes
	MaxRelayed     = maxRelayed
	NextRetry      = nextRetry
)

var (
	ProvesGone = provesGone
	Search     = search[wire.UUID]
)

func StateInTerm(term uint64) LeaderState { return LeaderState{term: term} }

func (k *RemoteLink) Via() wire.UUID { return k.via }

func (ps *Peers) LeaderCandidates() []wire.UUID { return ps.leaderCandidates() }

func (ps *Peers) RelaysTo(server wire.UUID) ([]wire.UUID, bool) { return ps.relaysTo(server) }

func (ps *Peers) NoteRoute(server, via wire.UUID) { ps.noteRoute(server, via) }

func (ps *Peers) AcquireRelay() bool { return ps.tryAcquireRelay() }

func (ps *Peers) ReleaseRelay() { ps.releaseRelay() }

func (ps *Peers) RelayRouteCount() int {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	return len(ps.relayRoutes)
}

func (ps *Peers) DialServer(ctx context.Context, server wire.UUID) (net.Conn, error) {
	r := ps.dialServer(ctx, server)
	return r.stream, r.err
}

func (ps *Peers) DialRelay(ctx context.Context, via, server wire.UUID) error {
	return ps.dialRelay(ctx, via, server).err
}
