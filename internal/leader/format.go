package leader

import (
	"iter"
	"sync"

	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
)

// The log format can never be downgraded, and a release that can't read it can no longer vote, so a
// term upgrades the format as late as possible. It moves to raftfsm.LimitsVersion with the first
// entry that would give one semaphore two different limits, and to raftfsm.ExtendVersion on the
// first Extend.

// Format returns the format version of the entries that the term writes.
func (t *Term) Format() uint64 { return t.batch.format.Load() }

// StillWrites reports whether the term still writes the given log format. If an upgrade is being
// decided, it waits for the decision first. To add a server without racing an upgrade, first make
// Term.ServersRead take that server into account, and then call StillWrites.
func (t *Term) StillWrites(format uint64) bool {
	t.formatMu.Lock()
	defer t.formatMu.Unlock()
	return t.Format() == format
}

// RaiseFormat makes the term write entries of version format, unless it already writes a later
// version.
func (t *Term) RaiseFormat(format uint64) { t.raiseFormatIf(format, func(uint64) bool { return true }) }

func (t *Term) raiseFormatIf(format uint64, allowed func(format uint64) bool) {
	t.formatMu.Lock()
	defer t.formatMu.Unlock()
	if old := t.Format(); format > old && allowed(format) {
		t.batch.format.Store(format)
		t.logger.Debug("the log has a new format: processes that cannot read it acquire locks as clients", "format", format, "before", old)
	}
}

// prepareLimits upgrades the log format if the item would give one semaphore two different limits.
// It compares the item's requests with those in the state and those in entries that haven't been
// applied yet. If some server can't read the new format, there is no upgrade and the request fails.
func (t *Term) prepareLimits(it *item) {
	c, ok := it.cmd.(raftfsm.Ops)
	if !ok || t.Format() >= raftfsm.LimitsVersion {
		return
	}
	hasLimits, needsVersion := false, false
	for key, limit := range flexibleLimits(c.Ops) {
		hasLimits = true
		// Check the in-flight requests (t.proposed) before the state machine. A request only leaves
		// t.proposed after it has been applied, so in this order we can't miss it.
		differs := t.proposed.add(key, limit)
		needsVersion = needsVersion || differs || t.Replica.FSM.NeedsLimitsVersion(key, limit)
	}
	if needsVersion {
		t.raiseFormatIf(raftfsm.LimitsVersion, t.ServersRead)
	}
	if hasLimits {
		done := it.done
		it.done = func(r raftfsm.Reply, err error) {
			t.proposed.remove(c.Ops)
			done(r, err)
		}
	}
}

// flexibleLimits yields the key and limit of each semaphore requested in ops.
func flexibleLimits(ops []wire.Op) iter.Seq2[string, uint32] {
	return func(yield func(string, uint32) bool) {
		for _, o := range ops {
			if o.Kind != wire.OpRequest {
				continue
			}
			for _, key := range o.Options.Keys {
				if wire.IsFlexibleLimit(key, o.Options.Limit) && !yield(key, o.Options.Limit) {
					return
				}
			}
		}
	}
}

// proposedLimits tracks the semaphore limits requested in entries that are still in flight.
type proposedLimits struct {
	mu    sync.Mutex // guards byKey
	byKey map[string]proposedLimit
}

type proposedLimit struct {
	latest   uint32
	requests int
}

// add records an in-flight request for the semaphore key, and reports whether its limit differs
// from that of the previous in-flight request for the key.
func (p *proposedLimits) add(key string, limit uint32) (differs bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.byKey == nil {
		p.byKey = make(map[string]proposedLimit)
	}
	old, found := p.byKey[key]
	p.byKey[key] = proposedLimit{latest: limit, requests: old.requests + 1}
	return found && old.latest != limit
}

// remove undoes add for the requests in ops.
func (p *proposedLimits) remove(ops []wire.Op) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for key := range flexibleLimits(ops) {
		rest := p.byKey[key]
		rest.requests--
		if rest.requests == 0 {
			delete(p.byKey, key)
		} else {
			p.byKey[key] = rest
		}
	}
}
