package gossip

import (
	"slices"

	"github.com/godistlock/distlock/internal/wire"
)

// Gossip lists a dead instance as alive for some seconds, even after its process has restarted. A
// few processes that restart several times would look like a large fleet, and would stop listing
// each other. So only the latest instance of a process counts.

// supersedes reports whether m is a later instance of the same process as old.
func supersedes(m, old Meta) bool {
	return m.Name == old.Name && m.Addr == old.Addr && m.Started > old.Started
}

// present returns the number of live peers, without superseded instances. t.mu must be held.
func (t *table) present() int { return t.living - t.superseded }

// isPresent reports whether r is alive and the latest instance of its process.
func (r *row) isPresent() bool { return r.State == Alive && !r.superseded }

// count adds by to each counter that includes r. t.mu must be held.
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

// markSuperseded marks the instances of name for which a later instance exists. The mark lasts only
// while the later instance is alive, because wall clocks can go back. t.mu must be held.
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

// replacesListed reports whether m supersedes an instance that currently counts. t.mu must be held.
func (t *table) replacesListed(m Meta) bool {
	return slices.ContainsFunc(t.instances(m.Name), func(r *row) bool { return r.isPresent() && supersedes(m, r.Meta) })
}

// instances returns the rows with the given name. t.mu must be held.
func (t *table) instances(name string) []*row {
	from, _ := slices.BinarySearchFunc(t.sorted, Member{Meta: Meta{Name: name}}, byRow)
	to := from
	for to < len(t.sorted) && t.sorted[to].Name == name {
		to++
	}
	return t.sorted[from:to]
}

// LatestInstance returns the current instance of server, or false if all has none. After a restart
// at another address, gossip lists the server twice for minutes.
func LatestInstance(server wire.UUID, all []Member) (latest Member, ok bool) {
	for _, m := range all {
		if m.Server == server && (!ok || IsLaterInstance(m, latest)) {
			latest, ok = m, true
		}
	}
	return latest, ok
}

// IsLaterInstance reports whether m is a later instance of a server than old. A server with a
// DataDir can restart, and gossip needs seconds to notice that the previous instance has ended. An
// alive instance ranks above a suspect, and a suspect above all others. At equal rank, the instance
// that was discovered last wins.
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

// LatestByAddr returns the last process that was started at each address. Gossip lists a dead
// process as alive for seconds, also when its successor has its address. A wall clock can go back,
// so the start times decide only among those that no other one has visibly replaced.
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

// isReplaced reports whether old is silent, and a later exchange has brought a process that answers
// at its address. The answers alone say too little, because a dead instance is Alive until it is
// probed.
func isReplaced(old Member, all []Member) bool {
	return old.State == Suspect && slices.ContainsFunc(all, func(m Member) bool {
		return m.State == Alive && m.Addr == old.Addr && m.Since.Sub(old.Since) >= sameExchange
	})
}

// sameExchange is the interval within which two instances count as discovered by one gossip
// exchange.
const sameExchange = streamTimeout / 2

// cameLater reports whether m was discovered after old. If one exchange brought both, their start
// times decide.
func cameLater(m, old Member) bool {
	if m.Started != old.Started && m.Since.Sub(old.Since).Abs() < sameExchange {
		return m.Started > old.Started
	}
	return m.Since.After(old.Since)
}

// IsLive reports whether m is alive or suspect.
func IsLive(m Member) bool { return m.State == Alive || m.State == Suspect }
