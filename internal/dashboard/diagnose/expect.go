package diagnose

import "fmt"

// Without a witness, a new cluster starts once its roll call has accounted for the seed list. The
// roll call overlooks failed lookups and unreachable machines if Expect processes respond at fixed
// addresses (see rules.Roll.Passed). This file finds the lowest Expect at which that can't hide a
// running cluster.
//
// The result is only a warning. A process that is starting can't tell a pool's name from that of a
// machine that is switched off, so refusing to start would also stop sound fleets.

// SeedList describes the leader's Peers and Discover, and what they lead to.
type SeedList struct {
	// Entries is the number of entries in Peers that are or may become a fixed address, which is all
	// but SRV names.
	Entries int `json:"Entries"`
	// Processes is the number of processes that were found at the seed addresses.
	Processes int  `json:"Processes"`
	HasNames  bool `json:"HasNames"` // some entry in Peers needs DNS
	// HasPool is set if the configuration itself shows a source of any number of addresses: Discover
	// or an SRV name.
	HasPool bool `json:"HasPool"`
}

// besidePool returns the number of fixed addresses that could respond while the lookup of a pool
// fails, or 0 if there is no pool. Other plain names count, because any of them may resolve to a
// single address.
func (l SeedList) besidePool() int {
	switch {
	case l.HasPool:
		return l.Entries
	case l.HasNames && l.Processes > l.Entries:
		// One of the names is a pool. Counting addresses wouldn't show that, because a single machine
		// may have several.
		return l.Entries - 1
	}
	return 0
}

// expectRisk returns the "expect" finding, if Expect is too low to prevent a second cluster. Each
// case asks for at least as much as the later ones, so following its advice silences them all.
func (s *Setup) expectRisk() (_ Finding, isRisky bool) {
	// A witness lowers the default to 1 even before the cluster uses it. The roll call then applies a
	// minimum of its own (see rules.RollCall.Evaluate).
	if s.Witness || s.HasWitness {
		return Finding{}, false
	}
	const (
		inAPartition = "The cluster could split in a partition."
		shortenList  = ", or remove addresses from Peers."
		// A lookup doesn't show how small the fleet may get, and a higher Expect would block its start.
		ifEnough = ", provided that you always start that many processes. Otherwise, "
	)
	// A second cluster needs a second process that may vote.
	hasRival := s.MayVote > 1
	var least int
	var reason, alternative string
	switch others := s.Seeds.besidePool(); {
	case hasRival && others > 0:
		least = others + 1
		reason = fmt.Sprintf("Peers has %d %s besides a lookup that lists several processes. The cluster could split while that lookup fails.",
			others, plural(others, "entry", "entries"))
		alternative = ifEnough + "list all processes in only one way, or use a witness."
	case hasRival && s.OneVoter && s.Seeds.Entries > 1:
		least = s.Seeds.Entries
		reason = fmt.Sprintf("Voters is 1 and Peers has %d entries. %s", least, inAPartition)
		alternative = shortenList
		if s.Seeds.HasNames { // several entries may lead to the same process
			alternative = ifEnough + "list each process only once."
		}
	case s.Fixed > 1:
		least = max(s.Fixed-1, 2)
		reason = fmt.Sprintf("Peers has %d fixed addresses. %s", s.Fixed, inAPartition)
		alternative = shortenList
	case hasRival && (s.Seeds.HasPool || s.Seeds.HasNames):
		least = 2
		reason = "the peers come from DNS or Discover. A process that finds no others could start a second cluster."
		alternative = ifEnough + "use a witness."
	}
	if s.Expect >= least {
		return Finding{}, false
	}
	return Finding{
		ID:   "expect",
		Text: fmt.Sprintf("Expect is %d, but %s", s.Expect, reason),
		Help: fmt.Sprintf("Set Expect to at least %d%s", least, alternative),
	}, true
}
