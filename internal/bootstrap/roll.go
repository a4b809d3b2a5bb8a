package bootstrap

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/godistlock/distlock/internal/wire"
)

// Presence is what a roll call has seen at an address.
type Presence uint8

// The presences. Those from Pending on leave the address unaccounted for.
const (
	Present Presence = iota // a process of no, this or an ended cluster, or another group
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
	OneSided bool   // only one of the two processes has a Secret or TLS
	Presence Presence
	Seen     string       // the result in words, for an operator; "" if a process is present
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
	Assumed bool    // it is not, but the lists seem to omit their owners
	AtFixed bool    // it is listed with a fixed address
	Vouched bool    // Reform has vouched for the unaccounted addresses
	Alias   string  // a listed address of this process other than the one it announces, or ""
	Failure error   // of the last lookup, such as a name that does not exist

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
	if r.AtFixed || r.Expect == 1 && unaccounted[0].Addr != "" { // failed lookups come first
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

// Missing returns the addresses at which no process has answered, and the lookups that have failed.
func (r Roll) Missing() []Entry {
	return r.filter(func(e Entry) bool { return e.Presence >= Closed })
}

// Misdirected returns the addresses at which another program answers.
func (r Roll) Misdirected() (addrs []string) {
	for _, e := range r.filter(func(e Entry) bool { return e.Seen == anotherProgram }) {
		addrs = append(addrs, e.Addr)
	}
	return addrs
}

// Fixed returns the number of fixed addresses. This process counts if all others are fixed.
func (r Roll) Fixed() int {
	n := len(r.filter(func(e Entry) bool { return e.Fixed }))
	if r.AtFixed && n == len(r.Entries) {
		n++
	}
	return n
}

// unnamed stands for the missing processes whose addresses are not known.
const unnamed = "every missing process"

// Gone returns what an operator must confirm as gone, so that Reform ends the wait. tooFew says
// that fewer than Expect processes see each other. The result is nil if Reform does not help.
func (r Roll) Gone(tooFew bool) (gone []string) {
	entries := r.Unaccounted()
	switch {
	case len(r.Foreign()) > 0, r.anotherSecret(), !tooFew && r.Obstacle() == "":
		return nil
	case tooFew:
		if entries = r.Missing(); len(entries) == 0 {
			return []string{unnamed}
		}
	}
	for _, e := range entries {
		gone = append(gone, cmp.Or(e.Addr, unnamed))
	}
	return gone
}

// anotherSecret reports whether a process answers with another secret, or none. It has not stopped.
func (r Roll) anotherSecret() bool {
	return slices.ContainsFunc(r.Entries, func(e Entry) bool { return e.Seen == anotherSecret || e.OneSided })
}

// AllPresent reports whether a process has answered at every listed address.
func (r Roll) AllPresent() bool {
	return r.Fresh && !slices.ContainsFunc(r.Entries, func(e Entry) bool { return e.Presence != Present })
}

// answering counts the other processes of this group at listed addresses.
func (r Roll) answering() int {
	servers := map[wire.UUID]bool{{}: true}
	for _, e := range r.Entries {
		servers[e.Welcome.Server] = true
	}
	return len(servers) - 1
}

func (r Roll) withoutPending() Roll {
	r.Entries = r.filter(func(e Entry) bool { return e.Presence != Pending })
	return r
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
	advice := "make them answer, remove them from Peers or Discover, or confirm with Reform that their processes have stopped"
	if r.anotherSecret() {
		advice = "give all processes the same Secret, or remove the addresses from Peers or Discover"
	}
	return "another cluster may run at addresses that are unaccounted for; " + advice + ": " + nameEntries(failed)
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
