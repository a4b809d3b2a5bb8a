package node

import (
	"fmt"
	"slices"
	"strings"
)

// JoinProgress returns why Join still waits, for its error and the log. It describes one rejected
// peer for each reason, preferably one that this process has dialed.
func (n *Node) JoinProgress() string {
	var parts, reasons []string
	rejected := n.mux.RejectedPeers()
	for _, incoming := range []bool{false, true} {
		for _, x := range rejected {
			if x.Incoming == incoming && !slices.Contains(reasons, x.Reason) {
				parts = append(parts, x.Describe())
				reasons = append(reasons, x.Reason)
			}
		}
	}
	reason := n.Dashboard.Waiting()
	if reason == "" {
		reason = n.Dashboard.WithNetworkFault(fmt.Errorf("this process is waiting for a session from the leader %q", n.Peers.Leader())).Error()
	}
	if n.Identity.Open() { // after a rejection, the voters of a stored cluster only seem to be missing
		return strings.Join(append(parts, reason), "; ")
	}
	return strings.Join(slices.Insert(parts, 0, reason), "; ")
}
