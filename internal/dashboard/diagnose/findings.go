package diagnose

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/godistlock/distlock/internal/formation/advice"
)

// These thresholds determine what is worth an operator's attention.
const (
	// NoLeaderAfter is how long a cluster must be leaderless before the dashboard and the log report
	// it. A normal election is faster.
	NoLeaderAfter = 2 * time.Second
	// RejectsFor is how long a rejected dial is taken as evidence that the peer is running. The peer
	// is redialed more often than this.
	RejectsFor = 15 * time.Second

	// lostFor is how long lost locks or a past outage stay on the dashboard. It is long enough for a
	// paged operator to see the finding.
	lostFor = 10 * time.Minute
	// LostWriteFor is how long a process reports that the witness has lost a write.
	LostWriteFor = lostFor
	// slowWrite is the log write time above which we report a disk as slow. A healthy disk is far
	// faster.
	slowWrite = 100 * time.Millisecond
	// fullPercent is the percentage of a limit at which we warn that the cluster is near it.
	fullPercent = 80
	// formingFor is how long a new cluster may take to form. It covers the wait for unresponsive
	// addresses, and an election.
	formingFor = 10 * time.Second
)

const noLocks = "No locks can be granted."

func (v *Facts) noMajority() {
	if v.LeaderLost.IsZero() || v.At.Sub(v.LeaderLost) < NoLeaderAfter {
		return
	}
	// While the new cluster forms, the probes report the processes that the operator has already
	// confirmed, and live ones that haven't responded yet. Don't ask for another reform.
	if !v.LeaderLost.After(v.Reformed) && v.At.Sub(v.Reformed) < formingFor {
		text := noLocks + " The cluster was reformed at " + v.clock(v.Reformed) + ", and the new one is forming."
		v.alarm(noLocks, Finding{ID: "no-majority", Since: v.LeaderLost, Text: text, Help: "This takes a few seconds."})
		return
	}
	f := Finding{ID: "no-majority", Since: v.LeaderLost, Text: noLocks, Help: sentence(v.Advice)}
	if v.ShutOut {
		f.Text = v.From + " cannot acquire locks: running processes reject it."
	}
	if !v.ShutOut && v.FirstStart.After(v.At) {
		f.Text = waitHeadline(newCluster, v.clock(v.FirstStart))
	}
	if !v.ShutOut && v.onlyLacksWitness() {
		f.Text = "No locks can be granted, because the witness is failing."
	}
	headline := f.Text
	var missing, restarted, gone []string
	for _, m := range v.Missing {
		// Decide whether recovery is waiting for this process. One that answers or rejects us is
		// running, so we aren't waiting for it. A candidate, which may never have become a voter, only
		// holds up an in-memory cluster.
		isAwaited := !m.MayRun && !m.Rejects && (!m.Candidate || !v.Durable)
		if m.Restarted {
			restarted = append(restarted, m.Name)
		} else if len(missing) < maxNamed && isAwaited {
			missing = append(missing, m.String()+" since "+v.clock(cmp.Or(m.Since, f.Since)))
		}
		if !m.DiskHangs && !m.Dead {
			gone = append(gone, m.Name)
		}
	}
	if len(missing) > 0 {
		f.Text += " Missing voters: " + strings.Join(missing, ", ") + "."
	}
	if earlier := v.formerVoters(); len(missing) > 0 && len(earlier) > 0 {
		f.Text += " Missing from before, and no longer voting: " + advice.Names(earlier) + "."
	}
	if n := len(restarted); n > 0 {
		f.Text += fmt.Sprintf(" %s %s again, but without the old data.", advice.Names(restarted), plural(n, "is running", "are running"))
	}
	if !v.LocksEnd.IsZero() { // other processes may have reached a leader for longer
		verb, end := "expired", v.LocksEnd.Add(time.Second-1).Truncate(time.Second)
		if end.After(v.At) {
			verb = "expire"
		}
		f.Text += fmt.Sprintf(" Locks held by %s %s by %s, unless they are detached.", v.From, verb, v.clock(end))
	}
	f.Text += v.whyFewVoters()
	if v.ShutOut {
		gone = nil
	}
	// An isolated process cannot tell whether the others have died or still grant locks.
	alone := v.Isolated && len(gone) > 0 && len(restarted) == 0
	if alone {
		f.Text = v.From + " cannot reach any other process. Check their dashboards first. " + f.Text
	}
	switch {
	case v.takesOver():
		gone = nil
	case alone && v.Voters.Answering == 0, v.NoVoters && len(gone) == 0 && !v.ShutOut:
		if v.At.Sub(f.Since) >= advice.GoneAfter {
			f.Help += " " + v.reformElsewhere() + " " + v.reformRisk()
		}
		gone = nil
	case v.Voters.Answering >= v.Voters.Needed:
		gone = nil
	}
	v.alarm(headline, f)
	v.offerReform(f.Since, append(gone, v.Unaccounted...))
}

// whyFewVoters explains a count such as "Voters 0 of 1" after a restart, which surprises an
// operator who can see most of the processes running. It returns "" if there is nothing to explain.
func (v *Facts) whyFewVoters() string {
	n := v.Voters
	hasRestarted := v.Durable && !v.KnowsLocks()
	if !hasRestarted || n.All == 0 || n.All >= 3 || n.Answering >= n.Needed {
		return ""
	}
	return " The cluster last had only " + Count(n.All, "voter", "voters") + ". This is normal if its processes were stopped one at a time: " +
		"each gives up its vote, so the last to stop has the latest locks."
}

// reformElsewhere explains how to run Reform when the serving process isn't a voter and can't reach
// one. Such a process is most likely partitioned from a healthy cluster, so its dashboard does not
// offer Reform.
func (v *Facts) reformElsewhere() string {
	text := v.From + " cannot reach any voter, so its dashboard does not offer Reform: use a surviving voter's dashboard. If there is none, "
	if v.Durable {
		return text + "list every missing process in a file named reform in the DataDir of " + v.From + ", one name or address per line, or pass them to Cluster.Reform."
	}
	return text + "stop all processes and start them again."
}

// offerReform adds the "gone" finding once the given processes have been missing for long enough.
// An operator can then confirm that they have stopped, which lets the survivors bootstrap a new
// cluster (a reform).
func (v *Facts) offerReform(since time.Time, gone []string) {
	if len(gone) == 0 || v.At.Sub(since) < advice.GoneAfter {
		return
	}
	v.Gone = slices.Compact(slices.Sorted(slices.Values(gone)))
	doubt, check := v.doubtAboutGone()
	v.alarm(noLocks, Finding{
		ID: "gone", Since: since,
		Text: doubt + " Reform would treat " + strings.Join(v.Gone, ", ") + " as stopped.",
		Help: check + " " + v.reformRisk(),
	})
}

// doubtAboutGone explains why the processes in v.Gone may not have stopped, and what to check. A
// process that has restarted is reachable, so the doubt is only about the voter that it replaced.
func (v *Facts) doubtAboutGone() (doubt, check string) {
	var restarted, unreachable []string
	for _, name := range v.Gone {
		if slices.ContainsFunc(v.Missing, func(m advice.Missing) bool { return m.Name == name && m.Restarted }) {
			restarted = append(restarted, name)
		} else {
			unreachable = append(unreachable, name)
		}
	}
	if len(restarted) == 0 {
		return "The missing processes may still be running.",
			"They may only be disconnected from " + v.From + ", so check their dashboards first."
	}
	n := len(restarted)
	doubt = advice.Names(restarted) + " restarted, but the old " + plural(n, "voter of that name", "voters of those names") + " may still exist."
	check = "Make sure that the old voters are gone for good."
	if len(unreachable) > 0 {
		check = advice.Names(unreachable) + " may only be disconnected from " + v.From + ", so check there first. " + check
	}
	return doubt, check
}

func (v *Facts) twoClusters() {
	if n := len(v.Conflicts); n > 0 {
		help := "One cluster dissolves automatically once both have a leader and can reach each other. If that does not happen, stop one."
		if v.Witness.InUse {
			help = "If the other cluster has the same witness, it grants nothing and dissolves automatically. " +
				"If it keeps running, check its Config.Witness."
		}
		v.alarm("Two clusters may grant the same locks.", Finding{
			ID: "two-clusters", Help: help,
			Text: advice.Names(v.Conflicts) + plural(n, " forms", " form") + " another cluster of the same group.",
		})
	}
}

// unproven raises a warning if no leader has confirmed the data, so that the headline doesn't claim
// that locks are being granted.
func (v *Facts) unproven() {
	if !v.Proven {
		v.raise(Warn, "No leader is responding right now.")
	}
}

// startLevel returns the level of a wait that is part of every start, and began at since. Such a
// wait takes one SessionTTL, so it turns red once it has lasted that long and a cluster could have
// formed too.
func (v *Facts) startLevel(since time.Time) Level {
	if v.At.Sub(since) > seconds(v.SessionTTL)+formingFor {
		return Bad
	}
	return Warn
}

const newCluster = "New cluster: "

func (v *Facts) graceKind() string {
	if v.Resumes {
		return "The cluster is resuming: "
	}
	return newCluster
}

func waitHeadline(kind, end string) string {
	return kind + "no locks are granted until " + end + ", when any earlier ones have expired."
}

// graceHeadline names the grace period, and its end if that is known.
func (v *Facts) graceHeadline() string {
	if v.RollCallBlocker != "" || v.GraceEnd.IsZero() {
		return v.graceKind() + "no locks are granted yet."
	}
	return waitHeadline(v.graceKind(), v.clock(v.GraceEnd))
}

func (v *Facts) gracePeriod() {
	if !v.Grace || v.UnknownLocks != "" {
		return
	}
	verdict := v.graceHeadline()
	f := Finding{ID: "grace-period", Level: v.startLevel(v.Leader.Since), Since: v.Leader.Since, Text: verdict + " The leader is checking the listed addresses for another cluster."}
	switch {
	case v.RollCallBlocker != "":
		f.Level = Bad
		f.Text = verdict
		f.Help = sentence(v.RollCallBlocker)
	case !v.GraceEnd.IsZero():
		f.Text = verdict
	}
	v.add(f.Level, verdict, f)
	v.offerReform(f.Since, v.Unaccounted)
}

// noSession warns if the serving process has no session yet, and so can't request locks. Otherwise
// the headline would claim that locks are being granted. After a power failure, every process lacks
// a session for a while, even though the cluster has a leader.
func (v *Facts) noSession() {
	if v.NoSession && v.Proven && !v.Grace {
		since := slices.MaxFunc([]time.Time{v.Started, v.Leader.Since}, time.Time.Compare)
		v.add(v.startLevel(since), v.From+" cannot acquire locks yet.", Finding{
			ID: "no-session", Text: v.From + " has no session yet.",
			Help: "After a crash or reboot, wait one SessionTTL for the previous session with this name to expire. " +
				"If it takes longer, readyz gives the reason.",
		})
	}
}

func (v *Facts) replaced() {
	if v.Replaced.IsZero() || v.At.Sub(v.Replaced) >= lostFor {
		v.lostWithCluster()
		return
	}
	help := "Find out why most voters failed at the same time, and check any work that was running."
	if len(v.SawLostWrite) > 0 {
		help = "The write that the witness lost may have caused this. Check any work that was running."
	}
	if !v.Durable && !v.Witness.InUse {
		help += " Paused jobs have started again, unless a voter or standby survived."
	}
	v.warn("earlier locks were lost", Finding{
		ID: "lost", Since: v.Replaced, Text: "A new cluster took over at " + v.clock(v.Replaced) + ", so all ordinary locks were lost.",
		Help: help + " This finding clears after ten minutes.",
	})
}

// lostWithCluster reports the locks of an earlier cluster that this one knows nothing about.
func (v *Facts) lostWithCluster() {
	var names []string
	var last time.Time
	locks := 0
	for _, l := range v.LostLocks {
		if !v.Replaced.IsZero() && l.At.Before(v.Replaced.Add(lostFor)) { // the takeover was reported
			continue
		}
		names = append(names, l.Member)
		locks += l.Locks
		if l.At.After(last) {
			last = l.At
		}
	}
	if locks == 0 {
		return
	}
	v.warn("earlier locks were lost", Finding{
		ID: "lost", Since: last,
		Text: fmt.Sprintf("%s lost %s at %s, because %s cluster ended.", advice.Names(names), Count(locks, "lock", "locks"), v.clock(last), plural(len(names), "its", "their")),
		Help: "Find out why its voters stopped, and check any work that was running. This finding clears after ten minutes.",
	})
}

func (v *Facts) lost() {
	var last Note
	var others []string
	for _, e := range slices.Backward(v.Expired) {
		switch {
		case v.At.Sub(e.At) >= lostFor:
		case last.Text == "":
			last = e
		case e.Member != last.Member:
			others = append(others, e.Member)
		}
	}
	if last.Text == "" {
		return
	}
	f := Finding{
		ID: "lost", Since: last.At, Text: sentence(last.Text),
		Help: "The process was killed, disconnected, or paused for longer than SessionTTL. Restart it if it is down; " +
			"otherwise look for overload or a partition.",
	}
	if v.expiredForWitness(last) {
		f.Help = "The witness outage prevented the process from renewing its session."
	}
	slices.Sort(others)
	if len(others) > 0 {
		f.Text += " Earlier: " + advice.Names(slices.Compact(others)) + "."
	}
	v.warn("a process has lost its locks", f)
}

func (v *Facts) descriptors() {
	if n := len(v.Exhausted); n > 0 {
		v.warn("a process ran out of file descriptors", Finding{
			ID: "descriptors", Text: advice.Names(v.Exhausted) + plural(n, " has", " have") + " run out of file descriptors.",
			Help: "Find the leak in the application, or raise its limit. This finding clears ten minutes after the shortage.",
		})
	}
}

func (v *Facts) disk() {
	for _, d := range v.Disks {
		switch {
		case d.Hangs:
			v.warn("a disk is unresponsive", Finding{
				ID: "disk", Text: "The disk on " + d.Member + " is unresponsive.",
				Help: "Check its DataDir disk. The process will stop unless the disk responds soon.",
			})
		// Ignore slow writes in an in-memory cluster, where they reflect the CPU rather than a disk.
		case d.Slowest > slowWrite && v.Durable:
			text := fmt.Sprintf("The disk on %s is slow: a log write took %s ms.", d.Member, Number(int(d.Slowest.Milliseconds())))
			v.inform(Finding{ID: "disk", Text: text, Help: "If lock calls are slow, move its DataDir to a faster or less busy disk."})
		}
	}
}

const rejectedHelp = "If the peer belongs to this service, fix the settings of whichever process is not ready. " +
	"Otherwise, block the peer from this port."

func (v *Facts) rejectedPeers() {
	if v.Rejected != "" {
		help := rejectedHelp + " Last seen at " + v.clock(v.RejectedAt) + ". This finding clears five minutes later."
		v.warn("a peer was rejected", Finding{ID: "rejected-peers", Text: v.Rejected, Help: help})
	}
}

func (v *Facts) full() {
	for _, u := range v.Usage {
		if u.Used*100 >= u.Limit*fullPercent {
			text := fmt.Sprintf("%s of %s %s are in use (%s).", Number(u.Used), Number(u.Limit), u.What, u.Name)
			v.warn("the cluster is near a limit", Finding{
				ID: "full", Text: text,
				Help: "At the limit, new ones are refused. Find out what is piling up, such as calls without a deadline, or locks that are never released.",
			})
		}
	}
}

func (v *Facts) old() {
	if n := len(v.Old); n > 0 {
		v.inform(Finding{ID: "old", Text: advice.Names(v.Old) + plural(n, " is running", " are running") + " an older version.", Help: plural(n, "Update it.", "Update them.")})
	}
}
