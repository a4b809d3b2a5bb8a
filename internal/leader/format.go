package leader

import "github.com/godistlock/distlock/internal/wire"

// The log format can never be downgraded, and a release that can't read it can no longer vote. A
// term therefore writes wire.MinFormat, which every supported release reads, unless the log is in a
// later format already. It only moves on when a command needs that, and every server can follow.

// Format returns the format version of the entries that the term writes.
func (t *Term) Format() uint64 { return t.batch.format.Load() }

// StillWrites reports whether the term still writes the given log format. If an upgrade is being
// decided, it waits for the decision first. To add a server without racing an upgrade, first make
// Config.ServersRead take that server into account, and then call StillWrites.
func (t *Term) StillWrites(format uint64) bool {
	t.formatMu.Lock()
	defer t.formatMu.Unlock()
	return t.Format() == format
}

// TryFormat upgrades the log to the given format if every server can read it. It reports whether
// the term now writes that format or a later one. Call it before proposing a command that needs
// more than wire.MinFormat.
func (t *Term) TryFormat(format uint64) bool {
	t.formatMu.Lock()
	defer t.formatMu.Unlock()
	if format > t.Format() && t.cfg.ServersRead(t, format) {
		t.batch.format.Store(format)
		t.cfg.Logger.Info("the log has a new format, so a rollback to a release that cannot read it needs all processes stopped")
	}
	return t.Format() >= format
}

// continueFormat makes the term write the format that the log is in, or wire.MinFormat if that is
// later. It must be called before the term is ready.
func (t *Term) continueFormat(ofLog uint64) { t.batch.format.Store(max(ofLog, wire.MinFormat)) }
