package bootstrap

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/godistlock/distlock/internal/dashboard/diagnose"
	"github.com/godistlock/distlock/internal/gossip"
)

// This file says what a process waits for, and what an operator can do. Errors, the log, /readyz
// and the dashboard all take their advice from here.

// stuckAfter is how long processes that answer each other take at most to bootstrap a cluster.
const stuckAfter = 5 * callEvery

// Waiting describes why this process cannot take locks yet. It returns "" if there is no such
// reason. It does not block.
func (pr *Prober) Waiting() string {
	pr.mu.Lock()
	waiting, refusal := pr.waiting, pr.refusal
	pr.mu.Unlock()
	witness := pr.self.Keeper.waiting()
	roll := pr.self.Roll()
	rejection := pr.rejectionsOutside(roll).advice()
	switch {
	case rejection != "" && pr.self.Keeper.needsReform(): // the text of the witness names Reform
		return rejection
	case witness != "" && pr.cfg.OnlyLocal:
		return joinTexts(witness, pr.wrongAddress(Roll{}))
	case witness != "":
		return joinTexts(rejection, witness)
	case !pr.self.Open():
		return joinTexts(rejection, waiting, pr.wrongAddress(roll), pr.whoIsMissing(roll, rejection != ""))
	}
	if leader, _ := pr.peers.LeaderHint(); !leader.IsZero() {
		return refusal
	}
	text := "the cluster has no leader"
	if pr.self.diskHangs.Load() {
		text += ", and " + pr.self.DiskHangsText()
	}
	others, all := pr.otherVoters()
	o := pr.outageOf(others, all, gossip.IsLive)
	switch {
	case o.Rejected:
		return joinTexts(o.Advice, text+" that this process can reach")
	case all == 0:
		return joinTexts(text, o.Advice)
	case len(o.Missing) == 0:
		return text
	}
	return joinTexts(text, "missing voters: "+o.nameMissing(diagnose.Missing.String), o.Advice)
}

// SetWaiting sets the text that Waiting begins with while the cluster is not open.
func (pr *Prober) SetWaiting(text string) {
	pr.mu.Lock()
	defer pr.mu.Unlock()
	pr.waiting = text
}

// SetRefusal records why the leader refuses a session for now; "" if it does not.
func (pr *Prober) SetRefusal(text string) {
	pr.mu.Lock()
	defer pr.mu.Unlock()
	pr.refusal = text
}

func joinTexts(texts ...string) string {
	return strings.Join(slices.DeleteFunc(texts, func(s string) bool { return s == "" }), "; ")
}

// waitedFor reports whether this process has had no link to a leader for d.
func (pr *Prober) waitedFor(d time.Duration) bool {
	return time.Since(cmp.Or(pr.self.LeaderLostAt(), time.Now())) >= d
}

// seesTooFew reports whether this process has no cluster, and too few others to found one. That
// does not hold if gossip misses processes that answer: Reform would leave them out.
func (pr *Prober) seesTooFew(roll Roll) bool {
	size := pr.peers.Gossip.Size()
	return pr.self.ClusterID().IsZero() && !pr.self.Keeper.decides() && size < pr.cfg.Expect && roll.answering() < size
}

// wrongAddress says why other processes may not find or reach this one, or returns "".
func (pr *Prober) wrongAddress(roll Roll) string {
	answering := roll.answering()
	listing, _ := pr.peers.Listing()
	announces := "this process announces " + pr.cfg.Addr
	switch {
	case pr.cfg.OnlyLocal:
		return "other machines cannot reach " + pr.cfg.Addr + ": set Bind"
	case pr.cfg.Alone && pr.seesTooFew(roll):
		return "this process has no Peers: set Peers or Discover"
	case answering == 0 || len(roll.Others) > 0 || !pr.waitedFor(stuckAfter) || slices.ContainsFunc(listing.Addrs, pr.self.announces):
	case roll.Alias != "":
		return announces + ": if its peers cannot reach that address, set Advertise to " + roll.Alias
	case answering+1 >= pr.cfg.Expect && roll.Obstacle() == "":
		return announces + ": if its peers cannot reach that address, set Advertise"
	}
	return ""
}

// whoIsMissing names the listed addresses that a process without a cluster waits for, with advice.
func (pr *Prober) whoIsMissing(roll Roll, rejected bool) string {
	var named, failure, advice string
	missing, obstacle, tooFew := roll.Missing(), roll.Obstacle(), pr.seesTooFew(roll)
	if rejected && !roll.anotherSecret() && len(roll.Foreign()) == 0 {
		obstacle = "" // it would name Reform
	}
	rejected = rejected || roll.anotherSecret()
	members := gossip.LatestByAddr(pr.peers.Gossip.Members()) // roll may be older
	missing = slices.DeleteFunc(missing, func(e Entry) bool {
		m, seen := members[e.Addr]
		inObstacle := obstacle != "" && e.Presence != Closed
		return inObstacle || e.Presence == Pending && (!tooFew || seen && gossip.IsLive(m))
	})
	if len(missing) > 0 {
		named = "missing: " + nameEntries(missing)
	}
	if tooFew && roll.Failure != nil && !slices.ContainsFunc(roll.Entries, func(e Entry) bool { return e.Addr == "" }) {
		failure, _, _ = strings.Cut(roll.Failure.Error(), "\n")
	}
	switch {
	case obstacle != "" || pr.cfg.Alone || rejected:
	case named != "":
		advice = "check Peers, that the missing processes run, and that TCP and UDP of the port pass between all processes"
	case tooFew && roll.AllPresent() && len(roll.Entries)+1 < pr.cfg.Expect:
		advice = "Peers and Discover list no more processes: check them, start more, or lower Expect"
	}
	if obstacle == "" && tooFew && !rejected && pr.waitedFor(diagnose.GoneAfter) {
		advice = joinTexts(advice, "to start without the missing processes, confirm with Reform that they have stopped")
	}
	return joinTexts(named, failure, obstacle, advice)
}

// nextStep returns advice for the operator of a cluster without a leader.
func (pr *Prober) nextStep(o Outage) string {
	reform := "confirm that with Reform"
	if pr.self.expectsLogs() {
		reform += ", or with a file named reform in the DataDir of this process"
	}
	missing := withoutReturned(o.Missing)
	all := func(is func(diagnose.Missing) bool) bool {
		return !slices.ContainsFunc(missing, func(m diagnose.Missing) bool { return !is(m) })
	}
	switch keeper := pr.self.Keeper; {
	case keeper.decides() && keeper.failure() != nil:
		return keeper.failure().Error()
	case keeper.decides() && len(missing) == 0 && o.Voters > 0 && keeper.sight().Durable:
		return "the voters answer this process, but none leads: check the network between them, and their access to the witness"
	case keeper.decides() && !keeper.sight().Durable && !o.Durable:
		return cmp.Or(keeper.waiting(), "if the voters do not elect a leader, the witness lets a new cluster take over; no action is needed")
	case o.Voters == 0:
		return "this process does not know who the voters are: start or reconnect them; if they are gone for good, " + reform
	case len(missing) == 0:
		return "the voters answer this process, but do not elect a leader: check the network between them"
	case all(func(m diagnose.Missing) bool { return m.DiskHangs }):
		return "repair the disks of the missing voters"
	case o.Durable && all(func(m diagnose.Missing) bool { return m.Restarted }):
		return "the missing voters run again, but with empty data directories; restart them with the old ones; if those are lost for good, " + reform
	case slices.ContainsFunc(missing, func(m diagnose.Missing) bool { return m.Mapped }):
		return "ports are mapped, so a restart does not prove that the old process has stopped; if the missing voters have stopped, " + reform
	case keeper.decides() && pr.cfg.Alone: // the record has only the old addresses
		return "start or reconnect the missing voters, with their data directories; if they all have new addresses, set Peers or Discover; " +
			"if they are gone for good, " + reform
	case !pr.waitedFor(diagnose.GoneAfter):
		return "start or reconnect the missing voters"
	case o.Durable:
		return "start or reconnect the missing voters, with their data directories; if they are gone for good, " + reform
	}
	return "start or reconnect the missing voters; if they are gone for good, or were replaced under new names or addresses, " + reform
}
