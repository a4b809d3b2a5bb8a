package diagnose

import "slices"

// Operators stop reading a dashboard after a few false alarms, so a finding's color depends on its
// effect on callers, not on guesses about what the program intends:
//
//   - Red (alarm, alarmBut): calls are failing now, grants have stopped for longer than a normal
//     start takes, or a key is at risk of having two holders. Someone should be paged.
//   - Amber (warn): callers were harmed recently, a growing queue isn't being served, or a known
//     limit is near, such as the last spare voter, memory or a certificate's expiry.
//   - Everything else is informational (inform), and leaves the verdict green. Waiting for a key,
//     holding one for a long time and having TryLock refused are all normal uses of a lock.
//
// The verdict takes its color from the worst finding. If no locks are granted, the headline and the
// first findings say why. Otherwise the headline is that of the first finding with the worst color.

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
	v.check(v.noMajority, v.twoClusters, v.unproven, v.unknownLocks, v.gracePeriod, v.noSession)
	halts := len(v.Findings)
	v.checkTheRest()
	for _, findings := range [][]Finding{v.Findings[:halts], v.Findings[halts:]} {
		slices.SortStableFunc(findings, func(a, b Finding) int { return b.Level.Severity() - a.Level.Severity() })
	}
	return v.Overview
}

// checkTheRest runs the checks that don't decide whether locks are granted. Their order ranks the
// findings of one color: the cluster's current problems, then its past outages, and then what those
// may have done to calls, jobs and locks.
func (v *Facts) checkTheRest() {
	callsShowOutage := v.Grace || v.followsOutage(minuteLag)
	v.check(v.memoryFull, v.witness, v.descriptors, v.refusedLock, v.noRoom)
	if !callsShowOutage {
		v.callers()
	}
	v.check(v.witnessLostWrite, v.witnessRisk, v.stuck, v.undialable, v.noSpareVoter, v.memoryNearlyFull, v.full)
	v.check(v.certificates, v.disk, v.rejectedPeers, v.witnessLacks, v.setup, v.fewVoters)
	v.check(v.pagesRefused, v.omittedJobs, v.lostPauses, v.replaced, v.witnessOutage)
	if callsShowOutage {
		v.callers()
	}
	v.check(v.jobs, v.longHolders, v.cooldowns, v.mistyped, v.old, v.lost)
}

func (v *Facts) check(checks ...func()) {
	for _, check := range checks {
		check()
	}
}

// isHalted reports whether the serving process can't get a lock now, or can't tell.
func (v *Facts) isHalted() bool { return !v.Proven || v.Grace || v.NoSession || v.UnknownLocks != "" }

// alarm adds a red finding.
func (v *Facts) alarm(headline string, f Finding) { v.add(Bad, headline, f) }

// warn adds an amber finding that doesn't stop the cluster from granting locks. The string argument
// completes the headline "Locks are granted, but …".
func (v *Facts) warn(short string, f Finding) { v.addBeside(Warn, grantedBut(short), f) }

// alarmBut is like warn, but adds a red finding, because some calls are refused or a key is at risk
// of having two holders.
func (v *Facts) alarmBut(short string, f Finding) { v.addBeside(Bad, grantedBut(short), f) }

// addBeside adds a finding whose headline assumes that locks are granted. If they aren't, the
// headline keeps saying why.
func (v *Facts) addBeside(level Level, headline string, f Finding) {
	if v.isHalted() {
		headline = v.Verdict.Text
	}
	v.add(level, headline, f)
}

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
