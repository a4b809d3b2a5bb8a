package diagnose

import "slices"

// An operator stops reading a dashboard after a few false alarms. So a finding gets its colour from
// what happens to callers, and not from what the program seems to intend:
//
//   - Red (alarm): callers fail now, or two clusters run.
//   - Amber (warn): callers were harmed lately, a growing queue is not served, or a known limit is
//     near, such as the last spare voter, memory or a certificate.
//   - All else is information (inform), and leaves the verdict green. To wait for a key, to hold
//     one for long and to be refused by TryLock is what locks are for.
//
// The verdict has the colour of the worst finding, and the headline of the first such finding.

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
	if v.Stopped {
		v.Verdict = Verdict{Bad, v.From + " has left the cluster. Ask another process."}
		if v.Failure != "" {
			v.Verdict.Text = v.From + " has stopped: " + v.Failure + ". Ask another process."
		}
		return v.Overview
	}
	v.markStuck()
	for _, check := range []func(){ // the most urgent first
		v.noMajority, v.twoClusters, v.unproven, v.gracePeriod, v.noSession, v.memoryFull, v.witness,
		v.descriptors, v.callers, v.stuck, v.undialable, v.noSpareVoter, v.memoryNearlyFull, v.full,
		v.certificates, v.jobs, v.longHolders, v.disk, v.rejectedPeers, v.witnessLacks, v.setup,
		v.omittedJobs, v.fewVoters, v.mistyped, v.old,
		v.witnessOutage, v.replaced, v.lost, // these are over, and must not hide what needs action
	} {
		check()
	}
	slices.SortStableFunc(v.Findings, func(a, b Finding) int { return b.Level.Severity() - a.Level.Severity() })
	return v.Overview
}

// alarm adds a red finding.
func (v *Facts) alarm(headline string, f Finding) { v.add(Bad, headline, f) }

// warn adds an amber finding about a cluster that grants locks. short continues the headline.
func (v *Facts) warn(short string, f Finding) { v.add(Warn, "Locks are granted, but "+short+".", f) }

// inform adds a finding that does not change the verdict.
func (v *Facts) inform(f Finding) { v.add(Info, "", f) }

func (v *Facts) add(level Level, headline string, f Finding) {
	f.Level = level
	v.Findings = append(v.Findings, f)
	v.raise(level, headline)
}

// raise sets the verdict, unless that is as bad already.
func (v *Facts) raise(level Level, headline string) {
	if level.Severity() > v.Verdict.Level.Severity() {
		v.Verdict = Verdict{level, headline}
	}
}
