package bootstrap

import (
	"slices"
	"time"

	"github.com/godistlock/distlock/internal/dashboard/diagnose"
	"github.com/godistlock/distlock/internal/transport/mux"
)

// rejections are dials of this process that running processes have rejected for its secret or
// group. Such processes are not missing, and a Reform without them would start a second cluster.
type rejections []mux.RejectedPeer

// recentRejections returns none if no listed address is among them: another service may have got
// the address of a dead member.
func (pr *Prober) recentRejections() rejections {
	all := slices.DeleteFunc(pr.rejected(), func(x mux.RejectedPeer) bool {
		return x.Incoming || x.Reason != "secret" && x.Reason != "group" || time.Since(x.Last) > diagnose.RejectsFor
	})
	if listing, _ := pr.peers.Listing(); len(listing.Addrs) > 0 && !slices.ContainsFunc(listing.Addrs, rejections(all).has) {
		return nil
	}
	return all
}

// rejectionsOutside returns the rejections that keep a process without a cluster from finding one.
func (pr *Prober) rejectionsOutside(roll Roll) rejections {
	if !pr.self.ClusterID().IsZero() {
		return nil
	}
	return slices.DeleteFunc(pr.recentRejections(), func(x mux.RejectedPeer) bool { // corrected since
		return slices.ContainsFunc(roll.Entries, func(e Entry) bool { return e.Addr == x.Addr && !e.Welcome.Server.IsZero() })
	})
}

func (r rejections) has(addr string) bool {
	return slices.ContainsFunc(r, func(x mux.RejectedPeer) bool { return x.Addr == addr })
}

// advice names the processes, the cause and the next step. It returns "" if r is empty.
func (r rejections) advice() string {
	if len(r) == 0 {
		return ""
	}
	var addrs []string
	for _, x := range r {
		if x.Reason == r[0].Reason {
			addrs = append(addrs, x.Addr)
		}
	}
	verbs, setting := " run, but reject this process: they have", "Secret or certificate"
	if len(addrs) == 1 {
		verbs = " runs, but rejects this process: it has"
	}
	if r[0].Reason == "group" {
		setting = "Group"
	}
	return diagnose.Names(addrs) + verbs + " another " + setting + "; correct that setting, or Peers, and restart the process that differs"
}
