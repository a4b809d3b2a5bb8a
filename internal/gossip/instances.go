package gossip

import (
	"slices"

	"github.com/godistlock/distlock/internal/wire"
)

// Gossip keeps listing a dead instance as alive for a few seconds, even after its process restarts.
// If we counted every instance, a few repeatedly restarting processes would look like a large fleet
// and would stop listing each other. We therefore count only the latest instance of each process.

// supersedes reports whether m is a restart of the older process: it has the same name and address,
// but a later start time.
func supersedes(m, old Meta) bool {
	return m.Name == old.Name && m.Addr == old.Addr && m.Started > old.Started
}

// present returns the number of live peers, excluding instances that were superseded by a restart
// of the same process. t.mu must be held.
func (t *table) present() int { return t.living - t.superseded }

// isPresent reports whether r is alive and the latest instance of its process.
func (r *row) isPresent() bool { return r.State == Alive && !r.superseded }

// count updates the table's counters when row r is added (by = 1) or removed (by = -1). t.mu must
// be held.
func (t *table) count(r *row, by int) {
	if r.State != Alive {
		return
	}
	t.living += by
	delete(t.inRaft, r)
	if by > 0 && r.inRaft() {
		t.inRaft[r] = true
	}
	switch {
	case r.superseded:
		t.superseded += by
	case t.isServer(r.Meta):
		t.servers += by
	}
}

// markSuperseded flags each run (instance) of the named process that a later run has replaced. The
// flag is set only while the later run is alive, because "later" is based on wall clocks, which can
// go backward. t.mu must be held.
func (t *table) markSuperseded(name string) {
	runs := t.instances(name)
	for _, r := range runs {
		later := func(o *row) bool { return o.State == Alive && supersedes(o.Meta, r.Meta) }
		superseded := supersedes(t.self, r.Meta) || slices.ContainsFunc(runs, later)
		if superseded != r.superseded {
			t.count(r, -1)
			r.superseded = superseded
			t.count(r, 1)
		}
	}
}

// replacesListed reports whether m is a later instance of a process that is currently listed as
// alive and not yet superseded. t.mu must be held.
func (t *table) replacesListed(m Meta) bool {
	return slices.ContainsFunc(t.instances(m.Name), func(r *row) bool { return r.isPresent() && supersedes(m, r.Meta) })
}

// instances returns the table's rows for all known runs of the named process. t.mu must be held.
func (t *table) instances(name string) []*row {
	from, _ := slices.BinarySearchFunc(t.sorted, Member{Meta: Meta{Name: name}}, byRow)
	to := from
	for to < len(t.sorted) && t.sorted[to].Name == name {
		to++
	}
	return t.sorted[from:to]
}

// LatestInstance returns the current instance of server among the given members, or false if there
// is none. A server that restarts at a different address appears twice in gossip for several
// minutes.
func LatestInstance(server wire.UUID, all []Member) (latest Member, ok bool) {
	for _, m := range all {
		if m.Server == server && (!ok || IsLaterInstance(m, latest)) {
			latest, ok = m, true
		}
	}
	return latest, ok
}

// IsLaterInstance compares two runs (instances) of a server, and reports whether the first should
// be considered more recent. It prefers Alive to Suspect, and Suspect to any other state. In a tie,
// it prefers the run that was discovered last.
//
// Gossip can list two runs of one server because a server with a DataDir keeps its ID across
// restarts, and it takes seconds to notice that the previous run exited.
func IsLaterInstance(m, old Member) bool {
	better := rankOf(m.State) - rankOf(old.State)
	return better > 0 || better == 0 && cameLater(m, old)
}

func rankOf(s State) int {
	switch s {
	case Alive:
		return 2
	case Suspect:
		return 1
	}
	return 0
}

// LatestByAddr returns the most recently started live process at each address. Gossip lists a dead
// process as alive for seconds, even when a successor is already using its address. Wall clocks can
// go backward, so we first exclude processes that were evidently replaced, and only then compare
// start times.
func LatestByAddr(all []Member) map[string]Member {
	latest := make(map[string]Member, len(all))
	for _, m := range all {
		if !IsLive(m) || isReplaced(m, all) {
			continue
		}
		if old, ok := latest[m.Addr]; !ok || m.Started > old.Started {
			latest[m.Addr] = m
		}
	}
	return latest
}

// isReplaced reports whether the given member is Suspect, and an Alive process was discovered at
// the same address in a later exchange of member lists. The order of discovery matters because the
// Alive process could be the dead one: it stays Alive until it is probed.
func isReplaced(old Member, all []Member) bool {
	return old.State == Suspect && slices.ContainsFunc(all, func(m Member) bool {
		return m.State == Alive && m.Addr == old.Addr && m.Since.Sub(old.Since) >= sameExchange
	})
}

// sameExchange is the window within which we assume that two instances were discovered in the same
// gossip exchange.
const sameExchange = streamTimeout / 2

// cameLater reports whether the first member was discovered after the second. If both arrived in
// the same exchange of member lists, it compares their start times instead.
func cameLater(m, old Member) bool {
	if m.Started != old.Started && m.Since.Sub(old.Since).Abs() < sameExchange {
		return m.Started > old.Started
	}
	return m.Since.After(old.Since)
}

// IsLive reports whether m is alive or suspect.
func IsLive(m Member) bool { return m.State == Alive || m.State == Suspect }
