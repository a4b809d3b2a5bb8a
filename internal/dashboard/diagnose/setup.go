package diagnose

import "github.com/godistlock/distlock/internal/formation/advice"

// Setup is the leader's view of the deployment. The problems that it reveals are latent: they do no
// harm until a process or the network fails.
type Setup struct {
	Voters int `json:"Voters"`
	// Unlisted names the voters that have been missing from Peers and Discover for a while.
	Unlisted []string `json:"Unlisted"`
	// FoundsAlone is set if several processes may vote, and an Expect of 1 lets each start a
	// cluster as soon as DNS or Discover lists only itself.
	FoundsAlone bool `json:"FoundsAlone"`
	// NoPeers is set if the cluster is a single process with neither Peers nor Discover configured.
	NoPeers     bool     `json:"NoPeers"`
	Together    []string `json:"Together"`    // the largest group of voters on one machine
	Misdirected []string `json:"Misdirected"` // seed addresses where another program responds
	// Witness is set if a witness protects the cluster from split brain or, on loopback, if one is
	// configured.
	Witness    bool `json:"Witness"`
	UDPBlocked bool `json:"UDPBlocked"` // the leader's probes fail over UDP but work over TCP
	Durable    bool `json:"Durable"`
	// Loopback is set if other machines can't reach the process. In that case, the only other fields
	// set are NoPeers and Witness.
	Loopback bool `json:"Loopback"`
}

func (v *Facts) setup() {
	for _, f := range v.Setup.Risks() {
		switch f.ID {
		case "unlisted", "expect":
			v.alarmBut("the cluster could split", f)
		case "no-peers":
			v.alarmBut("this process has no peers and is running alone", f)
		case "one-machine":
			v.warn("most voters share a machine", f)
		default:
			v.inform(f)
		}
	}
}

// RunsAlone reports whether the cluster is a single process with no way to find others. A witness
// counts as a way to find them, unless the process is on loopback. s may be nil.
func (s *Setup) RunsAlone() bool { return s != nil && s.NoPeers && (s.Loopback || !s.Witness) }

// Risks returns the findings about s, for the dashboard and the log. s may be nil.
func (s *Setup) Risks() (all []Finding) {
	if s == nil {
		return nil
	}
	add := func(id, text, help string) { all = append(all, Finding{ID: id, Text: text, Help: help}) }
	const list = "On all processes, make Peers or Discover list every process that can vote, or set NoVote on the unlisted ones."
	switch n := len(s.Unlisted); {
	case s.Witness:
	case n > s.Voters/2:
		add("unlisted", "Most voters are not listed: "+advice.Names(s.Unlisted)+". The cluster could split as soon as new processes fail to find it.", list)
	case n > 0:
		add("unlisted", plural(n, "A voter is", "Voters are")+" not listed: "+advice.Names(s.Unlisted)+". The cluster could split in a partition.", list)
	}
	if s.FoundsAlone {
		add("expect", "Expect is 1, but several processes may vote. One that DNS or Discover lists before the others could start a second cluster.",
			"Set Expect to at least 2, provided that you always start that many processes. Otherwise, use a witness.")
	}
	switch {
	case !s.RunsAlone():
	case s.Witness:
		add("no-peers", "This process has a witness, but is listening on loopback and running alone. "+
			"If it was started without its service's settings, it can hold the same key as a process in that service.",
			"Set Bind, Group and Secret to match the other processes. For a single process, set Expect to 1.")
	default:
		add("no-peers", "Other machines can reach this process, but it has no peers and is running alone. "+
			"Each such process is a cluster of its own, so two of them can hold the same key.",
			"Set Peers or Discover. For a single process, bind to 127.0.0.1 and set Expect to 1.")
	}
	if len(s.Misdirected) > 0 {
		add("other-program", "Another program answers at "+advice.Names(s.Misdirected)+".", "Correct the port in Peers or Discover, or remove the address.")
	}
	if s.Voters > 2 && len(s.Together) > s.Voters/2 {
		add("one-machine", "The voters "+advice.Names(s.Together)+" share a machine. If it fails, "+outage(s.Witness && !s.Durable),
			"Spread the processes that can vote across more machines, and give processes on the same machine the same Zone. "+
				"The leader will then rebalance the voters.")
	}
	if s.UDPBlocked {
		add("udp", "UDP is blocked between the leader and other processes, so changes take longer to reach them.",
			"Allow UDP on the same port as TCP. If it is already open, check the leader's Advertise.")
	}
	return all
}
