package node

import (
	"fmt"
	"slices"
	"strings"
)

const maxRejectedNamed = 4 // the number of rejected peers that an error names

// JoinProgress returns why Join still waits, for its error and the log. onlyLocal says that other
// machines cannot reach the advertised address.
func (n *Node) JoinProgress(onlyLocal bool) string {
	reason := n.Prober.Waiting()
	if reason == "" {
		reason = fmt.Sprintf("this process waits for a session from the leader %q", n.Peers.Leader())
	}
	rejected, addrs := n.describeRejected()
	parts := append([]string{reason}, rejected...)
	if len(addrs) > 0 && n.Self.Open() { // the voters of a stored cluster only seem to be missing
		parts = append(rejected, reason)
	}
	var missing []string
	for _, a := range n.Self.Roll().Missing() {
		missing = append(missing, a.Addr)
	}
	missing = slices.DeleteFunc(missing, func(addr string) bool {
		return slices.Contains(addrs, addr) || strings.Contains(reason, addr) // named already
	})
	if len(missing) > 0 {
		parts = append(parts, "missing: "+strings.Join(missing, ", "))
	}
	if onlyLocal {
		parts = append(parts, "other machines cannot reach "+n.Config.Addr+": set Bind")
	}
	if len(missing) > 0 || n.Gossip.Size() < n.Config.Expect && len(rejected) == 0 {
		parts = append(parts, "check Peers, that the missing processes run, and that TCP and UDP of the port pass between all processes")
	}
	return strings.Join(parts, "; ")
}

// describeRejected returns one reason for each rejected peer, and the dialed addresses.
func (n *Node) describeRejected() (texts, addrs []string) {
	all := n.mux.RejectedPeers()
	for _, x := range all {
		if !x.Incoming {
			addrs = append(addrs, x.Addr)
		}
	}
	for _, x := range all {
		dialed := func(addr string) bool { return strings.HasPrefix(addr, x.Addr+":") }
		switch {
		case x.Incoming && slices.ContainsFunc(addrs, dialed): // it is named already
		case len(texts) == maxRejectedNamed:
			return append(texts, "and other processes were rejected"), addrs
		default:
			texts = append(texts, x.Describe())
		}
	}
	return texts, addrs
}
