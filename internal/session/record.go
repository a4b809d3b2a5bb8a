package session

import (
	"context"
	"fmt"
	"time"

	"github.com/godistlock/distlock/internal/wire"
)

// A holder can fail together with its cluster, and then only the witness record tells the next
// cluster of its lock. The record's bound always covers short locks (see wire.ShortLimit).
//
// Invariant: a caller only learns of a long expiry once the record covers it. The leader decides
// whether that takes a write, and replies immediately if its cluster has no witness or is durable.

// needsRecord reports whether g is a long lock that is granted, but not yet covered by the record.
func (g *Grant) needsRecord() bool {
	return g.state == granted && g.outlastsBy() > wire.ShortLimit && !g.extras.isRecorded
}

// awaitRecord blocks until the record covers g, if g needs that. g stays pending meanwhile, so it
// is retried or withdrawn like any request whose caller hasn't taken it yet.
func (m *Manager) awaitRecord(ctx context.Context, g *Grant) {
	call, isNeeded := m.beginRecord(g)
	if !isNeeded || m.cfg.Successor.AwaitRecord(ctx, call) != nil {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if g.state != granted || g.fence != call.Fence {
		return
	}
	g.extras.blocker = blocker{}
	if g.isDetached() && m.needsRestartLocked(g) { // the wait has used up too much of the time limit
		g.state = detaching
		m.restartLocked(g)
		return
	}
	g.extras.isRecorded = true
}

func (m *Manager) beginRecord(g *Grant) (_ wire.RecordCall, isNeeded bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !g.needsRecord() {
		return wire.RecordCall{}, false
	}
	m.resumeLocked(g)
	g.extras.blocker = blocker{description: "it is granted, but the witness has not recorded it yet"}
	return wire.RecordCall{Change: wire.LockAcquired, Fence: g.fence, Time: millis(g.outlastsBy())}, true
}

// recordExtension blocks until the record covers the committed extension of h's lock by d.
func (m *Manager) recordExtension(ctx context.Context, h wire.Handle, d time.Duration) error {
	if m.cfg.Successor == nil || d <= wire.ShortLimit {
		return nil
	}
	err := m.cfg.Successor.AwaitRecord(ctx, wire.RecordCall{Change: wire.LockExtended, Origin: h.Origin, Fence: h.Fence, Time: millis(d)})
	if err != nil {
		return fmt.Errorf("the witness has not recorded the new expiry: %w", err)
	}
	return nil
}

// recordExtension is Manager.recordExtension for the holder's own grant.
func (g *Grant) recordExtension(ctx context.Context, d time.Duration) error {
	if d <= wire.ShortLimit {
		return nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // also ends the child, which g would otherwise keep
	err := g.m.recordExtension(g.Context(ctx), g.markRecorded(), d)
	switch {
	case err == nil:
		return nil
	case g.Err() != nil:
		return g.notHeld("extend", g.Err())
	}
	return fmt.Errorf("extend %q: %w", g.key, err)
}

// markRecorded notes that the record may name g from now on, and returns g's handle.
func (g *Grant) markRecorded() wire.Handle {
	g.m.mu.Lock()
	defer g.m.mu.Unlock()
	g.extras.isRecorded = true
	return g.handleLocked()
}

// recordRelease waits briefly until the record no longer names the released grant g. Otherwise a
// process that exits right after Unlock could leave the key locked for the rest of a long expiry.
func (g *Grant) recordRelease(ctx context.Context) {
	g.m.mu.Lock()
	isNamed := g.extras.isRecorded && !g.async
	g.m.mu.Unlock()
	if !isNamed {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, returnWait)
	defer cancel()
	// The lock is released even if this fails, and the next heartbeat will drop it.
	_ = g.m.cfg.Successor.AwaitRecord(ctx, wire.RecordCall{Change: wire.LockReleased, Fence: g.fence})
}
