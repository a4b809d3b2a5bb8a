package diagnose

import "sort"

// Operators stop reading a dashboard after a few false alarms, so a finding's color depends on its
// effect on callers, not on guesses about what the program intends:
//
//   - Red (alarm, unsafe): calls are failing now, grants have stopped for longer than a normal
//     start takes, or a key is at risk of having two holders. Someone should be paged.
//   - Amber (warn): callers were harmed recently, a growing queue isn't being served, or a known
//     limit is near, such as the last spare voter, memory or a certificate's expiry.
//   - Everything else is informational (inform), and leaves the verdict green. Waiting for a key,
//     holding one for a long time and having TryLock refused are all normal uses of a lock.
//
// The verdict takes its color and headline from the first finding with the worst severity.

// Severity orders the levels: 0 is green, 1 is amber and 2 is red.
func (l Level) Severity() int {
	switch l {
	case Warn:
		return 1
	case Bad:
		return 2
	}
	return 0
}

// Diagnose returns the overview of v with its findings and its verdict.
func Diagnose(v Facts) Overview {
	v.Verdict = Verdict{OK, "Locks are granted."}
	v.Findings = []Finding{}
	v.Gone = nil
	v.Voters.Wanted = v.WantedVoters
	v.PauseLasts = v.pauseLasts()
	if v.Stopped {
		v.Verdict = Verdict{Bad, v.From + " has left the cluster. Ask another process."}
		if v.Failure != "" {
			v.Verdict.Text = v.From + " has stopped: " + v.Failure + ". Ask another process."
		}
		return v.Overview
	}
	v.markStuck()
	for _, check := range []func(){ // the most urgent first
		v.noMajority, v.twoClusters, v.unproven, v.unknownLocks, v.gracePeriod, v.noSession, v.memoryFull, v.witness,
		v.descriptors, v.refusedLock, v.noRoom, v.callers, v.witnessLostWrite, v.witnessRisk,
		v.stuck, v.undialable, v.noSpareVoter, v.memoryNearlyFull, v.full,
		v.certificates, v.jobs, v.longHolders, v.cooldowns, v.disk, v.rejectedPeers, v.witnessLacks, v.setup,
		v.pagesRefused, v.omittedJobs, v.fewVoters, v.mistyped, v.old, v.lostPauses,
		v.replaced, v.witnessOutage, v.lost, // last, so past events don't hide current problems
	} {
		check()
	}
	sort.SliceStable(v.Findings, func(i, j int) bool { return v.Findings[i].Level.Severity() > v.Findings[j].Level.Severity() })
	return v.Overview
}

// alarm adds a red finding.
func (v *Facts) alarm(headline string, f Finding) { v.add(Bad, headline, f) }

// warn adds an amber finding about a cluster that is still granting locks. The string argument
// completes the headline "Locks are granted, but …".
func (v *Facts) warn(short string, f Finding) { v.add(Warn, grantedBut(short), f) }

// unsafe is like warn, but adds a red finding, because a key is at risk of having two holders.
func (v *Facts) unsafe(short string, f Finding) { v.add(Bad, grantedBut(short), f) }

func grantedBut(short string) string { return "Locks are granted, but " + short + "." }

// inform adds a finding that does not change the verdict.
func (v *Facts) inform(f Finding) { v.add(Info, "", f) }

func (v *Facts) add(level Level, headline string, f Finding) {
	f.Level = level
	v.Findings = append(v.Findings, f)
	v.raise(level, headline)
}

// raise escalates the verdict to level, unless it is already at least that severe.
func (v *Facts) raise(level Level, headline string) {
	if level.Severity() > v.Verdict.Level.Severity() {
		v.Verdict = Verdict{level, headline}
	}
}
