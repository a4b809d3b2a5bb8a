package bootstrap

import (
	"context"
	"log/slog"
	"testing"

	"github.com/godistlock/distlock/internal/bootstrap/protocol"
	"github.com/godistlock/distlock/internal/peers"
	"github.com/godistlock/distlock/internal/wire"
)

// Stopping Raft can take a while. Meanwhile the process must not announce an open cluster.
func TestAForgottenClusterIsNotOpen(t *testing.T) {
	dr := bareDriver(Config{})
	dr.self.Restore(IDs{Cluster: wire.NewUUID(), Open: true})
	if err := dr.saveIdentity(protocol.Saved{Server: wire.NewUUID()}); err != nil || dr.self.Open() {
		t.Errorf("open = %v, error = %v", dr.self.Open(), err)
	}
}

// bareDriver returns a Driver that can only store and restore its identity.
func bareDriver(cfg Config) *Driver {
	cfg.Logger = slog.New(slog.DiscardHandler)
	self := NewSelf(context.Background(), nil, cfg, nil, nil)
	self.peers = peers.New(self.ctx, idsOnly{self: self}, peers.Config{})
	return &Driver{env: self.env, self: self, stored: cfg.Identity}
}

// idsOnly is a peers.Host that knows only the server ID.
type idsOnly struct {
	peers.Host
	self *Self
}

func (h idsOnly) ServerID() wire.UUID { return h.self.ServerID() }
