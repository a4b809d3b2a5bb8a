package node

import (
	"fmt"
	"slices"
	"strings"
)

// JoinProgress explains why Join is still waiting. The text appears in Join's error and in the log.
// It describes one rejected peer per rejection reason, preferring peers that this process dialed.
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
	// If this process already belongs to a formed cluster, list the rejected peers first, because
	// those rejections explain why the cluster's voters appear to be missing.
	if n.Identity.Open() {
		return strings.Join(append(parts, reason), "; ")
	}
	return strings.Join(slices.Insert(parts, 0, reason), "; ")
}
