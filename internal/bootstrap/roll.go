package bootstrap

import (
	"fmt"
	"slices"
	"strings"

	"github.com/godistlock/distlock/internal/wire"
)

// Presence is what a roll call has seen at an address.
type Presence uint8

// The presences. Those from Pending on leave the address unaccounted for.
const (
	Present Presence = iota // a process without a cluster, of this or an ended one, or of another group
	Foreign                 // a process of another cluster of this group
	Closed                  // the machine refuses the connection, so no process has the port
	Pending                 // the first dial has not ended
	Off                     // the machine accepts no connection
	Unclear                 // the connection or the lookup has given no usable answer
)

// Entry is the result of a roll call for one listed address.
type Entry struct {
	Addr     string // "" for a lookup that has failed
	Fixed    bool   // an entry of Peers stands for this address alone
	Presence Presence
	Seen     string       // what was seen, for an operator; "" if a process is present
	Welcome  wire.Welcome // zero unless a process of this group has answered
}

func (e Entry) String() string {
	if e.Addr == "" {
		return e.Seen
	}
	return e.Addr + " (" + e.Seen + ")"
}

// Roll is the result of a roll call. It decides whether another cluster can be granting locks.
type Roll struct {
	Entries []Entry // without this process
	Others  []Entry // processes of other clusters that have answered, listed or not
	Fresh   bool    // the addresses were looked up for this roll call
	Listed  bool    // this process is listed itself
	Vouched bool    // Reform has vouched for the unaccounted addresses

	Expect, Voters int
}

// Passed reports whether no other cluster can grant locks. Such a cluster has a majority of its
// voters at listed addresses. So one of them answers, or two are unaccounted for.
func (r Roll) Passed() bool { return r.Fresh && len(r.Foreign()) == 0 && !r.tooManyUnaccounted() }

func (r Roll) tooManyUnaccounted() bool {
	unaccounted := r.Unaccounted()
	// A lookup that has never worked may stand for any number of addresses.
	if r.Vouched || len(unaccounted) == 0 || len(unaccounted) == 1 && r.Voters > 1 && unaccounted[0].Addr != "" {
		return false
	}
	// A fixed list may name machines that are off or unknown, if Expect of its processes are there.
	present := len(r.filter(func(e Entry) bool { return e.Fixed && e.Presence == Present }))
	if r.Listed {
		present++
	}
	return present < r.Expect || slices.ContainsFunc(unaccounted, func(e Entry) bool { return e.Addr != "" && (!e.Fixed || e.Presence != Off) })
}

// Unaccounted returns the addresses at which a voter of another cluster may run unseen.
func (r Roll) Unaccounted() []Entry {
	return r.filter(func(e Entry) bool { return e.Presence >= Pending })
}

// Foreign returns the processes of other clusters that have not ended.
func (r Roll) Foreign() []Entry {
	return slices.DeleteFunc(slices.Clone(r.Others), func(e Entry) bool { return e.Presence != Foreign })
}

// Missing returns the addresses that were dialed in vain, and the lookups that have failed.
func (r Roll) Missing() []Entry {
	return r.filter(func(e Entry) bool { return e.Presence >= Closed && e.Presence != Pending })
}

// AllPresent reports whether a process has answered at every listed address.
func (r Roll) AllPresent() bool {
	return r.Fresh && !slices.ContainsFunc(r.Entries, func(e Entry) bool { return e.Presence != Present })
}

func (r Roll) pending() bool {
	return slices.ContainsFunc(r.Entries, func(e Entry) bool { return e.Presence == Pending })
}

func (r Roll) filter(keep func(Entry) bool) (kept []Entry) {
	for _, e := range r.Entries {
		if keep(e) {
			kept = append(kept, e)
		}
	}
	return kept
}

// Obstacle says why the roll call fails, and what an operator can do. It returns "" if the roll
// call has passed, or if only answers that are under way can fail it.
func (r Roll) Obstacle() string {
	if foreign := r.Foreign(); len(foreign) > 0 {
		return "another cluster of this group runs; if it has no leader, start or reconnect its voters, or stop these processes: " + nameEntries(foreign)
	}
	failed := slices.DeleteFunc(r.Unaccounted(), func(e Entry) bool { return e.Presence == Pending })
	if len(failed) == 0 || !r.tooManyUnaccounted() {
		return ""
	}
	return "another cluster may run at addresses that are unaccounted for; make them answer or remove them from Peers or Discover, " +
		"or call Reform if their processes have stopped for good: " + nameEntries(failed)
}

const maxNamed = 8 // entries in one text

func nameEntries(entries []Entry) string {
	var texts []string
	for _, e := range entries[:min(len(entries), maxNamed)] {
		texts = append(texts, e.String())
	}
	if more := len(entries) - maxNamed; more > 0 {
		texts = append(texts, fmt.Sprintf("and %d more", more))
	}
	return strings.Join(texts, ", ")
}
