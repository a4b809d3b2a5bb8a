package bootstrap

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/bootstrap/protocol"
	"github.com/godistlock/distlock/internal/peers"
	"github.com/godistlock/distlock/internal/wire"
)

func TestLogLimiterSuppressesRepeats(t *testing.T) {
	var s logLimiter
	began := time.Now()
	for _, c := range []struct {
		after time.Duration
		text  string
		due   bool
	}{
		{0, "a", true}, {time.Second, "a", false}, {time.Minute - 1, "a", false}, {time.Minute, "a", true}, {90 * time.Second, "a", false},
		{91 * time.Second, "b", true}, {92 * time.Second, "b", false}, {93 * time.Second, "a", true}, {153 * time.Second, "a", true},
	} {
		if got := s.due(began.Add(c.after), c.text); got != c.due {
			t.Errorf("due(%q) after %s = %v, want %v", c.text, c.after, got, c.due)
		}
	}
}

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
