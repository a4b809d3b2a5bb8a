package session

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/wire"
)

// While an exclusive lock is held, its cluster grants no greater fence of its keys. So if a guard
// has admitted one, that fence is foreign: usually a second cluster writes to the same store. The
// cluster cannot see that, because all its grants succeed. Only the holder's process can.

// NoteError looks at err, an error of the work under g, which may be nil. If a guard has refused
// the fence of g for a foreign one, NoteError logs that and counts the call as failed, once.
func (g *Grant) NoteError(err error) {
	if !errors.Is(err, base.ErrStaleFence) {
		return
	}
	var refusal *base.OvertakenError
	if !errors.As(err, &refusal) || refusal.Fence != g.fence {
		return
	}
	m := g.m
	m.mu.Lock()
	defer m.mu.Unlock()
	m.checkNowLocked()
	key := cmp.Or(refusal.Key, g.key)
	isSoleHolder := g.isHeld() && g.modeLocked() == wire.Exclusive && slices.Contains(g.keysLocked(), key)
	if !isSoleHolder || g.extrasLocked().overtaken {
		return
	}
	g.extras.overtaken = true
	if g.isTallied() {
		m.tally.calls.Overtaken++
	}
	if m.overtakenLog.Due(time.Now()) {
		m.cfg.Logger.Warn("a guard refuses the fence of a lock that is still held: another cluster has probably written to the same store; "+
			"look for a process with a different Group or witness, and stop it", "key", key, "fence", g.fence, "error", refusal)
	}
}
