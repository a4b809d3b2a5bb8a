package advice

import (
	"cmp"
	"slices"
	"strings"

	"github.com/godistlock/distlock/internal/formation/witness/record"
)

// Outage describes the voters of a cluster without a leader.
type Outage struct {
	Voters, Answering int
	Durable           bool
	Isolated          bool // no other process responds to this one
	Missing           []Missing

	// The next three fields are filled in by Process.Advise or Process.BeforeOpening.
	Rejected bool // peers that this process needs are rejecting it; Advice explains why
	// Unaccounted lists the addresses that an operator must confirm as stopped, using Reform, so that
	// a cluster can form. It is only set before the cluster has formed.
	Unaccounted []string
	Advice      string // the operator's next step

	WitnessDown bool // a reachable voter can't use the witness
}

// BeforeOpening returns the Outage for a process that isn't in a formed cluster yet.
func (p Process) BeforeOpening() Outage {
	o := Outage{Advice: p.NoCluster(), Rejected: len(p.rejectionsOutside()) > 0}
	switch {
	case o.Rejected && !p.mayListAnotherService():
	case !p.witnessDecides():
		o.Unaccounted = Gone(p.Roll, p.seesTooFew())
	case p.witnessNeedsReform():
		o.Unaccounted = []string{Unnamed}
	}
	return o
}

// Advise fills in o.Advice with the operator's next step. It also marks the missing voters that are
// in fact running but reject this process's connections.
func (p Process) Advise(o *Outage) {
	o.Advice = join(p.NetworkFault(), p.nextStep(*o))
	if !o.Durable && p.witnessDecides() { // a new cluster will take over through the witness
		return
	}
	if p.OnlyNoVote {
		o.Advice = join(onlyNoVote+", unless this one is partitioned from the others", o.Advice)
	}
	rejections := p.relevantRejections()
	if o.Voters > 0 {
		// Only keep the rejections that may have come from a missing voter. A rejection doesn't identify
		// its sender, so one from any seed address could be from a voter that has moved there.
		rejections = slices.DeleteFunc(rejections, func(x Rejection) bool {
			mayBe := func(m Missing) bool {
				return !m.Restarted && m.Addr == x.Addr || slices.Contains(p.Listed, x.Addr)
			}
			return !slices.ContainsFunc(o.Missing, mayBe)
		})
	}
	for i, m := range o.Missing {
		o.Missing[i].Rejects = rejections.has(m.Addr)
	}
	if len(rejections) > 0 {
		o.Rejected = true
		o.Advice = rejections.advice()
	}
}

// NoLeader explains why a formed cluster has no leader. The caller must first pass the Outage to
// Advise.
func (p Process) NoLeader(o Outage) string {
	text := "the cluster has no leader"
	if p.DiskHangs {
		text += ", and " + DiskHangs(p.Dir)
	}
	switch {
	case o.Rejected:
		return join(o.Advice, text+" that this process can reach")
	case o.Voters == 0:
		return join(text, o.Advice)
	case len(o.Missing) == 0 && o.WitnessDown:
		// A voter's witness calls are failing, although this process hasn't seen a failure yet.
		return join(text, "a voter reports that its witness calls are failing")
	case len(o.Missing) == 0:
		return join(text, p.NetworkFault())
	}
	return join(text, "missing voters: "+o.NameMissing(Missing.String), o.Advice)
}

// NameMissing lists the processes in o.Missing that need the operator's attention.
func (o Outage) NameMissing(describe func(Missing) string) string {
	var texts []string
	for _, m := range o.needAction() {
		texts = append(texts, describe(m))
	}
	return strings.Join(texts, ", ")
}

// needAction returns the missing voters that an operator has to deal with. It omits those that
// restarted and whose old server is proven dead, unless that would leave the list empty.
func (o Outage) needAction() []Missing {
	rest := slices.DeleteFunc(slices.Clone(o.Missing), func(m Missing) bool { return m.Restarted && m.Dead })
	if len(rest) == 0 {
		return o.Missing
	}
	return rest
}

// nextStep returns advice for the operator of a cluster without a leader.
func (p Process) nextStep(o Outage) string {
	missing := o.needAction()
	if p.witnessDecides() {
		allAnswer := len(missing) == 0 && o.Voters > 0
		switch recordIsDurable := p.Witness.Seen.IsDurable(); {
		case p.Witness.Failing:
			return p.WitnessError.Error()
		case allAnswer && (recordIsDurable || p.witnessWait() == record.ForOtherTakeover):
			return "the voters are reachable, but none is the leader: check the network between them, and their access to the witness"
		case !recordIsDurable && !o.Durable:
			return cmp.Or(p.witnessText(), "if the voters do not elect a leader, the witness lets a new cluster take over; no action is needed")
		}
	}
	reform := "confirm that with Reform"
	if p.ExpectsLogs {
		reform += ", or list them in a file named reform in this process's DataDir"
	}
	all := func(is func(Missing) bool) bool {
		return !slices.ContainsFunc(missing, func(m Missing) bool { return !is(m) })
	}
	ifGone := lastResort(p.WaitedFor, "if they are gone for good, "+reform)
	switch {
	case o.Voters == 0 && p.WaitedFor < suggestReformAfter: // our Raft log may still be loading
		return "this process does not yet know who the voters are"
	case o.Voters == 0:
		return join("this process does not know who the voters are: start or reconnect them", ifGone)
	case len(missing) == 0:
		return "the voters are reachable, but have not elected a leader: check the network between them"
	case all(func(m Missing) bool { return m.DiskHangs }):
		return "fix the missing voters' disks"
	case o.Answering > o.Voters/2: // don't suggest Reform, which refuses while a majority responds
		return "start or reconnect the missing voters, and check the network between the others"
	case o.Durable && all(func(m Missing) bool { return m.Restarted }):
		return "the missing voters are running again, but with empty data directories; restart them with the old ones; if those are lost for good, " + reform
	case slices.ContainsFunc(missing, func(m Missing) bool { return m.Mapped }):
		return "ports are mapped, so a restart does not prove that the old process has stopped; if the missing voters have stopped, " + reform
	case all(func(m Missing) bool { return m.Restarted && !m.Dead }):
		return join("the missing voters are running again at new addresses, which does not prove that their old processes have stopped",
			lastResort(p.WaitedFor, "if they have, stop all processes and start them again, or "+reform+
				"; to recover automatically in the future, set Witness or DataDir"))
	case p.witnessDecides() && p.NoSeeds:
		// Without a seed list, the only known addresses are the old ones in the witness record.
		return join("start or reconnect the missing voters, with their data directories; if they all have new addresses, set Peers or Discover", ifGone)
	case p.WaitedFor < suggestReformAfter:
		return "start or reconnect the missing voters"
	case o.Durable:
		return join("start or reconnect the missing voters, with their data directories", ifGone)
	}
	return "start or reconnect the missing voters; if they are gone for good, or were replaced under new names or addresses, " + reform
}
