package advice

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/godistlock/distlock/internal/formation/rules"
)

// maxNamed limits how many names or addresses appear in one message.
const maxNamed = 8

// Unnamed is a placeholder for missing processes whose addresses are unknown.
const Unnamed = "every missing process"

var outcomes = map[rules.Outcome]string{
	rules.NotYet:         "no answer yet",
	rules.OtherSecret:    "it has a different Secret or certificate",
	rules.OtherGroup:     "it has a different Group",
	rules.OtherProgram:   "another program answers on this port",
	rules.Hangs:          "connects but does not answer: paused, overloaded or another program",
	rules.Disconnects:    "closes the connection: overloaded, a proxy or another program",
	rules.NothingListens: "refuses the connection",
	rules.TimedOut:       "no answer",
	rules.NoRoute:        "no route",
	rules.NoFiles:        "this process has no file descriptor to dial it",
}

// Answer explains why a probe didn't find a process of this group. It returns "" for a result that
// needs no explanation.
func Answer(a rules.ProbeResult) string { return cmp.Or(outcomes[a.Outcome], a.Detail) }

func entry(e rules.Entry) string {
	switch {
	case e.IsFailedLookup():
		return Answer(e.Answer)
	case e.State == rules.Foreign:
		return e.Addr + " (" + strconv.Quote(e.Answer.Welcome.Name) + ")"
	}
	return e.Addr + " (" + Answer(e.Answer) + ")"
}

func entries(all []rules.Entry) string {
	var texts []string
	for _, e := range all[:min(len(all), maxNamed)] {
		texts = append(texts, entry(e))
	}
	if more := len(all) - maxNamed; more > 0 {
		texts = append(texts, fmt.Sprintf("and %d more", more))
	}
	return strings.Join(texts, ", ")
}

const nothingListed = "Peers and Discover list no processes, not even this one, " +
	"so there may be a running cluster that this process cannot find"

// Obstacle explains why a roll call (a probe of every seed address) can't rule out another cluster,
// and what an operator can do about it. The advice depends on how long the process has waited.
// Obstacle returns "" for rules.NoBlocker.
func Obstacle(o rules.RollCallBlocker, r rules.Roll, waited time.Duration) string {
	switch o {
	case rules.OtherCluster:
		return "another cluster of this group is running; if it has no leader, start or reconnect its voters, or stop these processes: " + entries(r.Foreign())
	case rules.UnaccountedAddresses:
		// A name whose lookup fails keeps its earlier addresses, so those may be the obstacle.
		return join("another cluster may be running at addresses that are unaccounted for; "+accountFor(r, waited)+": "+entries(r.Failed()),
			unlistedLookupError(r))
	case rules.NothingListed:
		remedy, reform := "make them list this process even while it is unready", "confirm with Reform that no cluster runs"
		if r.HasWitness {
			reform = "confirm with Reform that none does"
			remedy = "correct them, or remove them if no cluster runs without the witness"
		}
		if waited < suggestReformAfter {
			return nothingListed + "; DNS can take a few seconds to list a new process; otherwise " + remedy
		}
		return nothingListed + "; " + remedy + ", or " + reform
	}
	return ""
}

// accountFor says what to do about the addresses and lookups that fail r. It always includes a
// remedy other than Reform, because a process whose Join has given up can't be asked to call that.
func accountFor(r rules.Roll, waited time.Duration) string {
	const unlist = "remove them from Peers or Discover if their processes have stopped"
	failed := r.Failed()
	switch {
	case r.HasOtherSecret():
		return "give all processes the same Secret, or remove the addresses from Peers or Discover"
	// Don't suggest Reform: the operator can't vouch for processes that nobody has listed.
	case slices.ContainsFunc(failed, rules.Entry.IsFailedLookup):
		remedy := "fix Discover or DNS so that the list is complete, or remove an unused name from Peers"
		if slices.ContainsFunc(failed, func(e rules.Entry) bool { return !e.IsFailedLookup() }) {
			remedy += "; also make the addresses reachable, or " + unlist
		}
		return remedy
	case len(r.InOtherGroups()) > 0:
		return accountForGroups(r, waited)
	case waited < suggestReformAfter:
		return "make them reachable, or " + unlist
	}
	return "make them reachable, " + unlist + ", or confirm with Reform that they have"
}

// accountForGroups says what to do about the processes of other groups that fail r. It doesn't
// suggest a common Group, which would merge two services.
func accountForGroups(r rules.Roll, waited time.Duration) string {
	const remedy = "if this service has been renamed, restore its Group, because two groups grant the same locks; " +
		"otherwise remove the other Group's addresses from Peers or Discover"
	if waited < suggestReformAfter || !awaitsOnlyOtherGroups(r) {
		return remedy
	}
	return remedy + ", or confirm with Reform that they belong to another service"
}

// awaitsOnlyOtherGroups reports whether the processes of other groups are all that fails r.
// Otherwise Reform would also vouch for unresponsive addresses, where the running cluster may be.
func awaitsOnlyOtherGroups(r rules.Roll) bool {
	return r.Blocker() == rules.UnaccountedAddresses && len(r.Unaccounted()) == len(r.InOtherGroups())
}

// unlistedLookupError returns the first line of r's lookup error, or "" if r has an entry that
// shows it.
func unlistedLookupError(r rules.Roll) string {
	if r.LookupError == nil || slices.ContainsFunc(r.Entries, rules.Entry.IsFailedLookup) {
		return ""
	}
	line, _, _ := strings.Cut(r.LookupError.Error(), "\n")
	return line
}

// Gone returns the addresses that an operator must confirm as stopped, using Reform, before a
// cluster can start. It returns nil if the roll call's result shows that Reform wouldn't help. The
// caller sets tooFew if fewer than Config.Expect processes can see each other.
func Gone(r rules.Roll, tooFew bool) (gone []string) {
	var waitedFor []rules.Entry
	switch obstacle := r.Blocker(); {
	case obstacle == rules.OtherCluster, r.HasOtherSecret():
	case tooFew && len(r.Missing()) == 0, obstacle == rules.NothingListed:
		return []string{Unnamed}
	case tooFew:
		waitedFor = r.Missing()
	case obstacle == rules.UnaccountedAddresses:
		waitedFor = r.Unaccounted()
	}
	for _, e := range waitedFor {
		gone = append(gone, cmp.Or(e.Addr, Unnamed))
	}
	return gone
}
