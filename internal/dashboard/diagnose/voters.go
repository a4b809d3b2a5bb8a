package diagnose

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/godistlock/distlock/internal/formation/advice"
)

// This file has the findings about a cluster that has a leader, but lacks some of its voters.

// fewVotersAfter is how long a shortage of voters is treated as temporary. It is longer than it
// takes to replace a voter.
const fewVotersAfter = time.Minute

func (v *Facts) noSpareVoter() {
	n := v.Voters
	if !v.Proven || n.Answering > n.Needed || n.Answering == n.All {
		return
	}
	f := Finding{ID: "one-left", Text: fmt.Sprintf("%d of %d voters are responding. If one more fails, %s", n.Answering, n.All, outage(v.takesOver()))}
	var help []string
	if len(v.Missing) == 0 {
		help = append(help, "The leader is new and has not heard from all voters yet.")
	}
	for i, m := range v.Missing {
		if m.Since.After(f.Since) {
			f.Since = m.Since
		}
		verb, remedy := "failed", "Start "+m.Name+" again, or another process that can vote."
		switch {
		case m.Left:
			verb = "left"
		case m.MayRun:
			verb, remedy = "stopped answering the leader "+v.Leader.Name, "If it is running, check the network between them."
		default:
			remedy += " Or check its network."
		}
		failed := fmt.Sprintf("%s %s at %s. ", m, verb, v.clock(m.Since))
		switch left := m.ReplacedAt.Sub(v.At); {
		case m.Restarted:
			help = append(help, m.Name+" is running again, but without the old data. The leader will replace the old voter.")
		case slices.Contains(v.Exhausted, m.Name):
			help = append(help, m.Name+" is running, but has no file descriptor left to accept the leader's connection.")
		case m.DiskHangs:
			help = append(help, "Fix the disk on "+m.Name+".")
		case strings.HasPrefix(v.Rejected, m.Addr+" ") && v.At.Sub(v.RejectedAt) <= RejectsFor:
			help = append(help, "The process at the address of "+m.Name+" is running, but is being rejected. Correct its settings.")
		case i >= len(v.Standbys):
			help = append(help, failed+remedy)
		case left > 0:
			help = append(help, failed+v.Standbys[i]+" replaces it in "+Age(max(left, time.Second))+".")
		default:
			help = append(help, failed+v.Standbys[i]+" replaces it once no process can reach it.")
		}
	}
	f.Help = strings.Join(help, " ")
	v.warn("one more voter failure would lose quorum", f)
}

func (v *Facts) fewVoters() {
	if v.MeantFew {
		return
	}
	n := v.Voters.All
	lasts := v.At.Sub(v.VotersSince) >= fewVotersAfter
	f := Finding{ID: "voters", Since: v.VotersSince, Text: fmt.Sprintf("The cluster has %d of %d voters.", n, v.WantedVoters)}
	var missing []string
	if n < v.WantedVoters {
		missing = v.formerVoters()
	}
	if len(missing) > 0 {
		f.Text += " " + advice.Names(missing) + plural(len(missing), " is", " are") + " missing."
	}
	switch {
	case n >= v.WantedVoters:
		f.Help = `Run at least three processes with Voters 3: see "Changing the number of voters" in docs/upgrading.md.`
	case v.Candidate != "":
		f.Help = v.Candidate + " can become a voter."
	case len(missing) > 0:
		f.Help = v.bringBack(missing)
	default:
		f.Help = "Start another process that can vote."
	}
	growsSoon := !lasts && v.Candidate != "" && n < v.WantedVoters
	// Having fewer than three voters is normal on a developer's machine, but losing a voter is an
	// incident anywhere.
	isDeployed := v.Setup != nil && !v.Setup.Loopback
	hasLostVoter := len(missing) > 0
	expectsOthers := hasLostVoter || isDeployed && !v.Setup.RunsAlone()
	switch {
	case v.MeantAlone && !expectsOthers:
	case (isDeployed || hasLostVoter) && n < 3 && !growsSoon:
		f.Text += " If one fails, " + outage(v.takesOver())
		if v.Witness.InUse && !v.FormerFailed {
			f.Help += " If the service has only one or two replicas on purpose, set Expect to 1 in the code that sets Witness."
		}
		if v.takesOver() {
			v.warn("a single failure would lose them all", f)
		} else {
			v.warn("the cluster cannot tolerate a failure", f)
		}
	case n < v.WantedVoters && lasts:
		v.inform(f)
	}
}

// bringBack says how to restart the given former voters.
func (v *Facts) bringBack(names []string) string {
	list := advice.Names(names)
	if v.Durable && v.FormerOutdated {
		return "Keep " + list + " stopped until locks are granted. Then start " + plural(len(names), "it", "them") +
			" with an empty DataDir, because an old one can bring the old cluster back. Or start another process that can vote."
	}
	return "Start " + list + " again, or another process that can vote."
}

// formerVoters returns v.FormerVoters in order, apart from those that v.Missing has.
func (v *Facts) formerVoters() []string {
	return slices.DeleteFunc(slices.Sorted(slices.Values(v.FormerVoters)), func(name string) bool {
		return slices.ContainsFunc(v.Missing, func(m advice.Missing) bool { return m.Name == name })
	})
}
