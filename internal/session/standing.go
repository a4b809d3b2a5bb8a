package session

import "github.com/godistlock/distlock/internal/wire"

// Standing is what this process knows about its right to write under a grant.
type Standing struct {
	// Ended is why Done is closed, or nil while it is open.
	Ended error
	// MayRemain is set if Done is closed, but the grant is detached and the leader may still have it.
	MayRemain bool
	// IsExclusive is false from the moment that a Downgrade is requested, because the leader can admit
	// shared holders before we hear from it.
	IsExclusive bool
}

// Standing returns g's standing. Unlike Err, it doesn't count as the program monitoring g for loss.
func (g *Grant) Standing() Standing {
	g.m.mu.Lock()
	defer g.m.mu.Unlock()
	g.m.checkNowLocked()
	isDowngrading := g.extras != nil && g.extras.downgrading
	return Standing{
		Ended:       g.err,
		MayRemain:   g.needsReturn(),
		IsExclusive: g.modeLocked() == wire.Exclusive && !isDowngrading,
	}
}
