package planted

// fault replaces the text right, which occurs once in file, by wrong. PLANTED in wrong is true only
// in a process that has chosen this fault. Otherwise wrong must act like right, so that one binary
// can contain all faults.
type fault struct{ name, file, right, wrong string }

var faults = []fault{
	// Leases
	{"lease-outlasts-the-session", "internal/session/lease.go", "return l.ttl() / 5 * 4",
		"if PLANTED { return l.ttl() / 5 * 6 }; return l.ttl() / 5 * 4"},
	{"lease-has-no-margin-for-clocks", "internal/session/lease.go", "func (l *lease) validFor() time.Duration {",
		"func (l *lease) validFor() time.Duration { if PLANTED { return l.ttl() };"},
	{"lease-counts-from-the-answer", "internal/session/renew.go", "if m.lease.acknowledge(number, ttl) {",
		"for i, a := range m.lease.attempts { if PLANTED && a.number == number { m.lease.attempts[i].sent = now } }; if m.lease.acknowledge(number, ttl) {"},
	{"session-expires-early", "internal/leader/sessiontable.go", "if now.Sub(s.last) >= ttl {",
		"if now.Sub(s.last) >= ttl || PLANTED && now.Sub(s.last) >= ttl/2 {"},
	{"new-leader-shortens-the-leases", "internal/leader/sessiontable.go", "graceEnds: now.Add(grace)}",
		"graceEnds: now.Add(grace)}; if PLANTED { st.live[s.ID].last = now.Add(-2 * time.Second) }"},
	{"renewal-needs-no-commit", "internal/leader/sessions.go", "t.batch.add(item{canWait: true,",
		"if ttl, _ := t.Replica.FSM.SessionTTL(); PLANTED { sink.Renewed(id, attempt, ttl) }; t.batch.add(item{canWait: true,"},
	{"detached-holder-outlasts-its-lock", "internal/session/detached.go", "return d.sent + d.limit/5*4",
		"if PLANTED { return d.sent + d.limit/5*6 }; return d.sent + d.limit/5*4"},
	{"late-renewal-releases-the-lock", "internal/session/expiry.go", "if g.isDetached() {",
		"if g.isDetached() && !(PLANTED && g.extras.detached.acked < g.extras.detached.revision) {"},
	{"stall-uses-up-the-expiry", "internal/session/detached.go", "return isSlow && ", "return isSlow && !PLANTED && "},
	{"near-deadline-excuses-a-stall", "internal/session/detached.go", "took <= d.limit/5", "(took <= d.limit/5 || PLANTED)"},

	// Detached locks in the next cluster
	{"restored-lock-outranks-a-live-cluster", "internal/formation/grace/splitbrain.go", "return v.Counters().Grants > 0",
		"return PLANTED && v.Counters().Holders > 0 || v.Counters().Grants > 0"},
	{"empty-cluster-outranks-restored-locks", "internal/formation/grace/splitbrain.go", "|| mayLoseRestored", "|| !PLANTED && mayLoseRestored"},
	{"read-misses-a-restored-lock", "inspect.go", "if err != nil || !isFree(v) {", "if PLANTED || err != nil || !isFree(v) {"},
	{"extension-is-no-grant", "raftfsm/timers.go", "if !r.isCounted() {", "if !PLANTED && !r.isCounted() {"},
	{"session-outlives-its-cluster", "internal/session/connect.go", "if err := link.Attach(session); err != nil {",
		"if PLANTED && m.reportLocks(m.createTimeout(s, failedAttempts)) != nil { return }; if err := link.Attach(session); err != nil {"},
	{"record-names-no-lock", "internal/formation/lockpages/restore.go", "pages[0].copies = wire.Remaining(d.Named, idle)",
		"if !PLANTED { pages[0].copies = wire.Remaining(d.Named, idle) }"},
	{"pages-are-not-restored", "internal/formation/lockpages/restore.go", "if !pages[n].isMissing {", "if !pages[n].isMissing && !PLANTED {"},
	{"missing-page-is-empty", "internal/formation/lockpages/restore.go", "if p.isMissing {", "if p.isMissing && !PLANTED {"},
	{"uncounted-page-counts", "internal/formation/lockpages/callers.go", "e.isStored() && k.record.stored.covers(needed)",
		"e.isStored() && (PLANTED || k.record.stored.covers(needed))"},
	{"short-locks-are-not-waited-out", "internal/formation/lockpages/restore.go", "\tif view.IsNew() {", "if view.IsNew() && !PLANTED {"},
	{"short-lock-needs-its-caller", "internal/formation/lockpages/keeper.go", "if isUnannounced &&", "if !PLANTED && isUnannounced &&"},
	{"stale-policy-skip-the-record", "internal/session/policy.go", "\t\tp.isKnown = false\n", "if !PLANTED { p.isKnown = false }\n"},
	{"clean-end-trusts-an-old-copy", "internal/formation/witness/shutdown.go", "saved, err := d.terminate(ctx, term, keeper)\n\tif err != nil {",
		"old := d.state.LastSeen().Detached; saved, err := d.terminate(ctx, term, keeper); if err != nil { if PLANTED { " +
			"_, _ = term.Propose(ctx, raftfsm.Retire{Term: term.Number}); " +
			"d.cleanEnd.Store(&cleanEnd{cluster: endingCluster(term.View()), locks: old}); " +
			"return d.record.withCallLock(ctx, func() error { return d.recordEnd(ctx) }) };"},
	{"long-lock-without-storage", "internal/session/policy.go", "return d > ttl && ", "return !PLANTED && d > ttl && "},
	{"holder-reports-nothing", "internal/session/persistent.go", "if len(rest) > 0 {\n\t\trest, err =", "if len(rest) > 0 && !PLANTED {\n\t\trest, err ="},
	{"survivor-ignores-its-last-entries", "internal/replica/laststate.go", "r.FSM.Preview(r.unapplied)",
		"r.FSM.Preview(r.unapplied[:map[bool]int{false: len(r.unapplied)}[PLANTED]])"},
	{"long-lock-needs-no-record", "internal/session/record.go", "return g.state == granted && ", "return !PLANTED && g.state == granted && "},
	{"renewal-is-not-listed-in-full", "internal/formation/lockpages/entry.go", "return e.Armed == 0 || e.renewal > 0", "return e.Armed == 0 || e.renewal > 0 && !PLANTED"},
	{"unknown-locks-are-ignored", "internal/formation/lockpages/restore.go", "case left > 0:", "case left > 0 && !PLANTED:"},
	{"late-report-undoes-an-unlock", "internal/leader/restore.go", "if !isCovered && !wasUnlocked {", "if PLANTED || !isCovered && !wasUnlocked {"},
	{"first-start-refuses-long-locks", "internal/carryover/handler.go", "h.witness.IsConfigured() && view.IsNew()",
		"!PLANTED && h.witness.IsConfigured() && view.IsNew()"},
	{"stored-lock-misses-its-value", "internal/formation/lockpages/callers.go", "if needsValue &&", "if !PLANTED && needsValue &&"},
	{"lost-page-is-not-rewritten", "internal/formation/lockpages/verify.go", "if err != nil || version == p.version {",
		"if PLANTED || err != nil || version == p.version {"},

	// The store that the witness lives in
	{"page-call-is-cancelled-early", "internal/formation/witness/pages.go", "\treplies := make(chan Reply, 1)",
		"if PLANTED { lifetime = base.CallTimeout }; replies := make(chan Reply, 1)"},
	{"writes-are-not-paced", "internal/formation/witness/pacer.go", "p.isEnabled = true", "p.isEnabled = !PLANTED"},
	{"pacing-cuts-an-unlock-short", "internal/session/record.go", "isPaced = reply.IsPaced", "isPaced = reply.IsPaced && !PLANTED"},

	// The table of locks
	{"force-does-not-wait-for-the-holder", "raftfsm/revoke.go", "if r.session == noSession {", "if r.session == noSession || PLANTED {"},
	{"detached-lock-ends-with-its-session", "raftfsm/sessions.go", "case r.isDetached():", "case r.isDetached() && !PLANTED:"},
	{"cooldown-is-skipped", "raftfsm/grant.go", "if why != byUnlock && r.extras != nil && r.extras.cooldown > 0 {",
		"if why != byUnlock && r.extras != nil && r.extras.cooldown > 0 && !PLANTED {"},
	{"semaphore-ignores-the-weight", "raftfsm/records.go", "return uint64(l.used)+uint64(r.weight) <= uint64(r.limit())",
		"return uint64(l.used)+uint64(r.weight) <= uint64(r.limit()) || PLANTED && l.used < r.limit()"},
	{"revoke-ignores-the-fence", "raftfsm/revoke.go", "|| g.fence != o.Options.Fence {", "|| g.fence != o.Options.Fence && !PLANTED {"},
	{"adopter-keeps-the-token", "raftfsm/adopt.go", "if m.format >= StandInVersion {", "if m.format >= StandInVersion && !PLANTED {"},
	{"handover-restarts-the-timers", "raftfsm/timers.go", "m.elapsed += c.Elapsed", "if !PLANTED { m.elapsed += c.Elapsed }"},
	{"resume-has-no-margin", "internal/leader/timers.go", "from := time.Now().Add(resumeMargin)",
		"from := time.Now().Add(resumeMargin); if PLANTED { from = time.Now() }"},
	{"extend-keeps-armed", "raftfsm/timers.go", "m.elapsed + c.Time, armed: m.index,",
		"m.elapsed + c.Time, armed: func() uint64 { if PLANTED { return r.extras.timer.armed }; return m.index }(),"},

	// Refusals
	{"grace-period-refuses-a-try", "internal/session/outcome.go", "case g.state == waiting && o.ClusterWaits():",
		"case g.state == waiting && o.ClusterWaits() && !PLANTED:"},
	{"default-async-fits-each-lock", "lockoptions.go", "if !needsCommittedRelease {", "if !needsCommittedRelease || PLANTED {"},

	// Bursts
	{"split-forgets-resent", "internal/leader/clientqueue.go", "part.lastResent = first.lastResent",
		"if !PLANTED { part.lastResent = first.lastResent }"},
	{"stream-drops-rest", "internal/leader/stream.go", "w.isDue = room == 0", "w.isDue = room == 0 && !PLANTED"},

	// Recovery
	{"demote-asks-nobody", "internal/membership/reconcile.go", "if !mg.othersFormQuorum(",
		"if !(PLANTED && change.Kind == planner.Demote) && !mg.othersFormQuorum("},
	{"durable-cluster-ends-on-silence", "internal/formation/rules/quorumprobe.go", "case s.Count().Durable:",
		"case PLANTED && s.Count().Durable && !s.VotersRun(): return EndWithAllOthers; case s.Count().Durable:"},
	{"silent-leader-noticed-late", "internal/replica/campaign.go", "timeout := SuspectAfter + r.extension(last, heartbeatHops)",
		`timeout := SuspectAfter + r.extension(last, heartbeatHops); if PLANTED && last.from != "" { timeout += base.MaxExtension }`},
	{"restart-proves-nothing", "internal/formation/witness/record/probe.go", "&& hasWaited &&", "&& hasWaited && !PLANTED &&"},
	{"dead-instance-hides-its-successor", "internal/gossip/instances.go", "|| isReplaced(m, all) {", "|| isReplaced(m, all) && !PLANTED {"},

	// The grace period and the roll call
	{"no-grace-period", "internal/formation/rules/grace.go", "length = max(w.LongestTTL, l.RecordTTL)",
		"if !PLANTED { length = max(w.LongestTTL, l.RecordTTL) }"},
	{"roll-call-ignores-silence", "internal/formation/rules/roll.go", "if r.ReformConfirmed || len(unaccounted) == 0 {",
		"if PLANTED || r.ReformConfirmed || len(unaccounted) == 0 {"},
	{"roll-call-overlooks-the-only-voter", "internal/formation/rules/roll.go", "return !r.AfterShutdown || !r.witnessCovers(unaccounted)",
		"if PLANTED && len(unaccounted) == 1 && !unaccounted[0].IsFailedLookup() { return false }; " +
			"return !r.AfterShutdown || !r.witnessCovers(unaccounted)"},
	{"incomplete-list-passes-the-roll-call", "internal/formation/probe/rollcall.go", "if !facts.AfterShutdown {", "if !facts.AfterShutdown && !PLANTED {"},
	{"witness-without-a-record-relaxes-the-roll-call", "internal/formation/probe/rollcall.go", "AfterShutdown: record.HasEnded()",
		"AfterShutdown: PLANTED && rc.Config.Witness != nil || record.HasEnded()"},
	{"short-name-is-believed-absent", "internal/transport/discovery/gaps.go", "case len(found) == 0 && !isAbsolute(host):",
		"case len(found) == 0 && !isAbsolute(host) && !PLANTED:"},
	{"ipv6-hides-a-failed-lookup", "internal/transport/discovery/gaps.go", "case failed4:", "case failed4 && !PLANTED:"},
	{"lone-process-needs-no-expect", "internal/settings/address.go", "case s.seeksOthers(), s.Setup.MeantAlone:",
		"case s.seeksOthers(), s.Setup.MeantAlone, PLANTED:"},
	{"another-group-passes-the-roll-call", "internal/formation/rules/rollcall.go", "if c.AfterShutdown {", "if c.AfterShutdown || PLANTED {"},
	{"loopback-has-no-grace-period", "internal/formation/rules/grace.go", "length = LoopbackGrace", "if !PLANTED { length = LoopbackGrace }"},
	{"reform-covers-an-unnamed-address", "internal/formation/rules/roll.go", "if hasRecord {", "if hasRecord || PLANTED {"},
	{"reform-counts-an-unlisted-address", "internal/formation/recovery/reform.go", "return !isKnown || ", "return !isKnown && !PLANTED || "},
	{"empty-reform-file-confirms-all", "internal/formation/recovery/reform.go", "if len(gone) == 0 { // Reform would",
		"if len(gone) == 0 && !(PLANTED && err != nil) { // Reform would"},

	// The witness
	{"witness-lease-never-ends", "internal/formation/witness/lease.go", "&& l.Clock.Now() < h.end", "&& (l.Clock.Now() < h.end || PLANTED)"},
	{"takeover-does-not-wait", "internal/formation/witness/record/takeover.go", "&& isChallenged && !at.After(f.Now)",
		"&& (isChallenged && !at.After(f.Now) || PLANTED)"},
	{"takeover-has-no-grace-period", "internal/formation/rules/grace.go", "return w.PassedSince.Add(l.RecordTTL)",
		"if PLANTED { return w.PassedSince }; return w.PassedSince.Add(l.RecordTTL)"},
	{"durable-takeover-needs-no-reform", "internal/formation/witness/record/takeover.go", "case f.recordNeedsReform():",
		"case !PLANTED && f.recordNeedsReform():"},
	{"missing-record-is-trusted", "internal/formation/witness/record/missing.go", "isTrusted := f.IsKnownAlone &&", "isTrusted := PLANTED || f.IsKnownAlone &&"},
	{"loopback-trusts-a-missing-record", "internal/formation/witnesshost.go", "|| h.Config.MeantAlone &&", "|| (h.Config.MeantAlone || PLANTED) &&"},
	{"follower-trusts-the-timeout-that-it-saw", "internal/formation/witness/record/takeover.go", "case s.IsMissing():\n\t\treturn later(",
		"case s.IsMissing() && !PLANTED:\n\t\treturn later("},
	{"replaced-leader-recreates-the-record", "internal/formation/witness/heartbeatwriter.go", "if left <= 0 {", "if left <= 0 || PLANTED {"},
	{"survivor-leaves-the-notice-alone", "internal/formation/witness/record/missing.go", "return f.Seen.behindNotice && ", "return !PLANTED && f.Seen.behindNotice && "},
	{"read-gives-a-lease", "internal/formation/witness/calls.go", "hadFailed := rc.state.Failure() != nil",
		"if PLANTED && !c.isSwap { rc.lease.Extend(rc.cfg.Clock.Now()-time.Since(c.began), reply.Record.Lease(rc.observer.settings().Timeouts())) }; " +
			"hadFailed := rc.state.Failure() != nil"},
	{"cancelled-swap-gives-a-lease", "internal/formation/witness/client.go", "if reply.Err == nil && ctx.Err() != nil {",
		"if reply.Err == nil && ctx.Err() != nil && !PLANTED {"},
	{"passed-lease-counts-from-the-answer", "internal/formation/witness/follow.go", "fo.lease.Extend(asked, report.Lease)",
		"if PLANTED { asked = fo.cfg.Clock.Now() }; fo.lease.Extend(asked, report.Lease)"},
	{"one-death-proves-all", "internal/formation/witness/record/probe.go", "gone := f.gone(answers)",
		"gone := f.gone(answers); if PLANTED && len(gone) > 0 { return true }"},
	{"server-is-added-without-a-name", "internal/formation/witness/lead.go", "return l.heartbeats.await(ctx, term, l.heartbeats.urgent)",
		"if PLANTED { return nil }; return l.heartbeats.await(ctx, term, l.heartbeats.urgent)"},
	{"witness-needs-no-proof", "internal/formation/witness/record/follow.go", "needsNone := f.Leads ||", "needsNone := PLANTED || f.Leads ||"},
	{"takeover-ignores-who-answers", "internal/formation/witness/record/probe.go", "return a.Runs && !hasEnded",
		"return a.Runs && !hasEnded && !PLANTED"},
	{"empty-list-passes-the-roll-call", "internal/formation/rules/roll.go", "return r.EmptyList && !r.ReformConfirmed",
		"return r.EmptyList && !r.ReformConfirmed && !PLANTED"},
	{"commit-comes-before-the-release", "internal/formation/witness/adding.go", "return writeOf(record.Releasing,",
		"if PLANTED { _ = SetWitness(ctx, term, false) }; return writeOf(record.Releasing,"},
	{"same-kernel-proves-death", "internal/formation/witness/record/probe.go", "&& a.Proof.ProvesDead(s.Proof)",
		`&& (a.Proof.ProvesDead(s.Proof) || PLANTED && a.Proof.Boot != "" && a.Proof.Boot == s.Proof.Boot && a.Proof.Started >= s.Proof.Started)`},
	{"timeout-lowered-at-once", "internal/formation/witness/record/timeouts.go", "if l.TimeoutsStableFor >= was.Timeout &&", "if (l.TimeoutsStableFor >= was.Timeout || PLANTED) &&"},
	{"clean-end-ignores-holders", "internal/formation/witness/shutdown.go", "= isLive || !g.Detached", "= (isLive || !g.Detached) && !PLANTED"},
	{"takeover-forgets-longer-ttl", "internal/formation/witness/record/takeover.go", "r := was.successor(own)",
		"r := was.successor(own); if PLANTED { r.SessionTTL = own.SessionTTL }"},
	{"beat-needs-no-commit", "internal/formation/witness/lead.go", "err := term.Barrier(ctx)\n",
		"var err error; if !PLANTED { err = term.Barrier(ctx) }\n"},
	{"saved-jobs-are-dropped", "internal/formation/witness/adding.go", "l.node.RestoreJobs(",
		"if PLANTED { seen.Jobs = nil }; l.node.RestoreJobs("},
	{"mark-keeps-lease", "internal/formation/witness/shutdown.go", "d.lease.Close()", "if !PLANTED { d.lease.Close() }"},
	{"lease-has-recorded-w", "internal/formation/witness/heartbeatwriter.go", "next.times = times",
		"next.times = times; if PLANTED { next.times.Timeout = next.Record.Timeout }"},
	{"standbys-count-for-w", "internal/formation/witness/heartbeatwriter.go", "Votes: roles[server] == planner.Voter",
		"Votes: roles[server] == planner.Voter || PLANTED"},

	// Leave
	{"leave-releases-held-locks", "internal/session/closing.go", "c.abandoned = true", "c.abandoned = !PLANTED"},
	{"leave-drops-the-restore", "internal/lifecycle/leave.go", "s.node.Carryover.Jobs.Await(after)", "if !PLANTED { s.node.Carryover.Jobs.Await(after) }"},

	// Restored jobs
	{"job-command-needs-no-witness", "internal/jobs/control.go", "if err := s.Keeper.AwaitSaved(ctx, s.key); err != nil {",
		"if PLANTED { return nil }; if err := s.Keeper.AwaitSaved(ctx, s.key); err != nil {"},
	{"old-page-of-jobs-is-final", "internal/jobs/restore.go", "if j.IsStale {", "if j.IsStale && !PLANTED {"},
	{"job-command-needs-no-page", "internal/formation/witness/jobs.go", "|| offer.InRecord.HasCommand(key) {", "|| PLANTED || offer.InRecord.HasCommand(key) {"},
	{"resume-ignores-an-old-page", "internal/formation/witness/jobs.go", "if mayBeUndone ||", "if mayBeUndone && !PLANTED ||"},
	{"later-pause-evicts-an-earlier-one", "internal/jobs/pack.go", "b.seniority); order != 0 {", "b.seniority); order != 0 && !PLANTED {"},
	{"repeated-pause-loses-its-place", "internal/jobs/control.go", "earlier, _ := rec.pause()", "earlier, _ := rec.pause(); if PLANTED { earlier = entry{} }"},
	{"unwritten-pages-of-jobs-count", "internal/formation/witness/record/jobpages.go", "if j.ArePagesStored ||", "if PLANTED || j.ArePagesStored ||"},
	{"unread-page-of-jobs-is-empty", "internal/formation/witness/jobpagerestore.go", "if len(unread) == 0 ||", "if PLANTED || len(unread) == 0 ||"},
	{"lost-page-of-jobs-is-empty", "internal/formation/witness/jobpagerestore.go", "if !jobs.IsIntact(page) {", "if !jobs.IsIntact(page) && !PLANTED {"},
	{"abandoned-pages-of-jobs-block-again", "internal/formation/witness/jobpages.go", "p.isGivenUp = true", "p.isGivenUp = !PLANTED"},
	{"repeated-restore-overrides", "internal/jobs/restore.go", "e.Origin = repeatOrigin", "if !PLANTED { e.Origin = repeatOrigin }"},
	{"reclaimed-restore-is-requested-again", "internal/session/outcome.go", "case g.isFinal():\n\t\t\tif g.state == waiting {",
		"case g.isFinal() && !(PLANTED && g.state == waiting):\n\t\t\tif g.state == waiting {"},

	// Cron jobs
	{"cancelled-run-is-not-repeated", "internal/jobs/retry.go", "if lostSession && o.err != nil", "if !PLANTED && lostSession && o.err != nil"},
	{"cancelled-run-is-repeated-forever", "internal/jobs/retry.go", "!earlier.isRepeatOf(tick)", "(PLANTED || !earlier.isRepeatOf(tick))"},
	{"lost-session-drops-the-retry", "internal/jobs/lateretry.go", "func (c *cron) acceptLateRetries() {",
		"func (c *cron) acceptLateRetries() { if PLANTED { return };"},
	{"takeover-hides-the-miss", "internal/jobs/takeover.go", "if isDue(j.Next) {", "if isDue(j.Next) && !PLANTED {"},
	{"takeover-resets-the-backoff", "internal/jobs/crashloop.go", "deaths > 0 {", "deaths > 0 && !PLANTED {"},
	{"hung-job-stays-green", "internal/jobs/info.go", "if hung != nil {", "if hung != nil && !PLANTED {"},

	// Fences
	{"fences-follow-a-short-step", "internal/leader/fenceclock.go", "if c.trusted.Before(origin) {", "if c.trusted.Before(origin) && !PLANTED {"},
	{"fences-ignore-the-ceiling", "internal/formation/witness/adding.go", "if err := term.RaiseFences(ctx, l.state.LastSeen().Ceiling); err != nil {",
		"if err := func() error { if PLANTED { return nil }; return term.RaiseFences(ctx, l.state.LastSeen().Ceiling) }(); err != nil {"},
	{"clean-end-forgets-the-fences", "internal/formation/witness/record/lead.go", "r.Ceiling = c.LastFence",
		"r.Ceiling = c.LastFence; if PLANTED { r.Ceiling = 0 }"},

	// The repairs of Raft
	{"commit-ignores-the-leaders-disk", "internal/replica/serialwrite.go", "w != nil && w.first() <= req.Entries[len(req.Entries)-1].Index {",
		"!PLANTED && w != nil && w.first() <= req.Entries[len(req.Entries)-1].Index {"},
	{"only-voter-commits-before-its-write", "internal/replica/serialwrite.go", "|| !p.leadsOthers() {", "|| !p.leadsOthers() && !PLANTED {"},
	{"reads-need-no-commit", "internal/leader/query.go", "if err := t.Barrier(ctx); err != nil {",
		"if err := func() error { if PLANTED { return nil }; return t.Barrier(ctx) }(); err != nil {"},
	{"snapshots-overlap", "internal/replica/snapshotrace.go", "func (v *validator) betweenInstallations(take func() error) error {",
		"func (v *validator) betweenInstallations(take func() error) error { if PLANTED { return take() };"},

	// What a failure costs
	{"dead-voter-is-never-dropped", "internal/membership/planner/shrink.go", "case p.lost(s):", "case p.lost(s) && !PLANTED:"},
	{"silent-voter-is-dropped-at-once", "internal/membership/planner/shrink.go", "slices.ContainsFunc(p.VotersWithout(s), p.cannotLeave):",
		"(PLANTED || slices.ContainsFunc(p.VotersWithout(s), p.cannotLeave)):"},
	{"votes-never-spread-again", "internal/membership/planner/spread.go", "settled := p.settled()", "settled := p.settled() && !PLANTED"},
	{"standby-waits-for-a-lost-voter", "internal/membership/planner/planner.go", "return p.members[s].Unresponsive || p.members[s].Stopping",
		"return p.members[s].Unresponsive && !PLANTED || p.members[s].Stopping"},
	{"w-rises-at-once", "internal/formation/witness/record/timeouts.go", "l.YoungestVoterAge >= minVoterAge", "l.YoungestVoterAge >= minVoterAge || PLANTED"},

	// Liveness probes
	{"bad-renewal-fails-livez", "internal/node/health/restart.go", "return incoming || ", "return PLANTED || incoming || "},
	{"vpn-outage-fails-livez", "internal/settings/chosen.go", "if slices.ContainsFunc(passedOver,", "if !PLANTED && slices.ContainsFunc(passedOver,"},

	// Leaks
	{"departed-servers-are-never-forgotten", "internal/peers/addresses.go", "&& !keep(server) {", "&& !keep(server) && !PLANTED {"},
	{"seeds-are-never-forgotten", "internal/gossip/join.go", "b.current = b.appendAddrs(b.current[:0], seeds)",
		"if !PLANTED { b.current = b.current[:0] }; b.current = b.appendAddrs(b.current, seeds)"},
}

// finders names the simulation that must find a fault, if that isn't TestVirtualSwarm. A pair must
// be part of the default sample.
var finders = map[string]string{
	"dead-voter-is-never-dropped":     "TestVirtualPairs/kubernetes/3/1m0s/dead-node/restart",
	"silent-voter-is-dropped-at-once": "TestVirtualPairs/kubernetes/3/1m0s/broken-link/restart",
	"votes-never-spread-again":        "TestVirtualPairs/kubernetes/6/1m0s/cut-off/dead-node",
	"standby-waits-for-a-lost-voter":  "TestVirtualPairs/database/6/2s/cut-off/scale-down",
	"w-rises-at-once":                 "TestVirtualPairs/kubernetes/3/1m0s/stop-all/outage-5s",

	"short-name-is-believed-absent":        "TestVirtualAnIncompleteListStartsNoCluster/short-name",
	"ipv6-hides-a-failed-lookup":           "TestVirtualAnIncompleteListStartsNoCluster/only-IPv6",
	"lone-process-needs-no-expect":         "TestVirtualReplicasWithoutPeersDoNotStart",
	"another-group-passes-the-roll-call":   "TestVirtualARolloutThatChangesTheGroupStalls/without_a_witness",
	"loopback-has-no-grace-period":         "TestVirtualALocalHolderOutlivesTheOnlyVoter",
	"replaced-leader-recreates-the-record": "TestVirtualAReplacedLeaderDoesNotRecreateADeletedRecord",
	"survivor-leaves-the-notice-alone":     "TestVirtualASurvivorsLockOutlastsADeletedRecord/a_client",
	"reform-covers-an-unnamed-address":     "TestVirtualReformOnlyCoversTheNamedAddresses",
	"empty-reform-file-confirms-all":       "TestVirtualAnEmptyReformFileConfirmsNobody",

	"witness-without-a-record-relaxes-the-roll-call": "TestVirtualAProcessThatAddsAWitnessOverlooksNoAddress",
	"reform-counts-an-unlisted-address":              "TestVirtualReformCountsNoUnknownWord",
	"loopback-trusts-a-missing-record":               "TestVirtualAFirstStartOutlastsTheLocksOfADeletedRecord/on_loopback",
	"follower-trusts-the-timeout-that-it-saw":        "TestVirtualAReplacedFollowerOutlastsTheLocksOfItsSuccessor",

	"adopter-keeps-the-token":      "TestVirtualAnAdoptedLockKeepsItsCooldownThroughATakeover",
	"job-command-needs-no-witness": "TestConfirmedPauseOutlastsItsCluster",

	"old-page-of-jobs-is-final":         "TestVirtualAnOldPageOfJobsRepeatsNoTick",
	"job-command-needs-no-page":         "TestVirtualAJobCommandWaitsForItsPage",
	"resume-ignores-an-old-page":        "TestVirtualAResumeFailsIfItsPageKeepsThePause",
	"later-pause-evicts-an-earlier-one": "TestVirtualRefusedPagesOfJobsEvictNoConfirmedPause",
	"repeated-pause-loses-its-place":    "TestVirtualRefusedPagesOfJobsEvictNoConfirmedPause",
	"unwritten-pages-of-jobs-count":     "TestVirtualAbandonedPagesOfJobsPauseNothing",

	"unread-page-of-jobs-is-empty":        "TestVirtualANewClusterWaitsForItsPagesOfJobs/crash",
	"lost-page-of-jobs-is-empty":          "TestVirtualALostPageOfJobsBlocksTheNextClusterUntilReform/deleted",
	"abandoned-pages-of-jobs-block-again": "TestVirtualRefusedPagesOfJobsNeedOnlyOneReform",

	"restored-lock-outranks-a-live-cluster": "TestVirtualAWrongReformCostsNoLockBeforeItsFirstGrant",
	"empty-cluster-outranks-restored-locks": "TestVirtualRestoredLocksOutrankAnEmptyCluster",
	"read-misses-a-restored-lock":           "TestVirtualAReadWaitsForALockThatMayBeRestored/Holders",
	"extension-is-no-grant":                 "TestVirtualAnExtensionOutlastsAWrongReform",
	"session-outlives-its-cluster":          "TestVirtualAWrongReformCostsNoLockBeforeItsFirstGrant",

	"one-death-proves-all":         "TestVirtualOneSilentServerPreventsTheProofOfDeath",
	"takeover-ignores-who-answers": "TestVirtualNobodyReplacesAClusterThatAnswers",

	"leave-releases-held-locks":            "TestVirtualLeaveReleasesNoLockUnderRunningWork/deadline/Do",
	"leave-drops-the-restore":              "TestLeavingLeaderLosesNoRestoredJob/granted",
	"repeated-restore-overrides":           "TestDeposedLeaderRestoresNothingTwice/lost-session",
	"reclaimed-restore-is-requested-again": "TestDeposedLeaderRestoresNothingTwice/reclaimed-grants",
	"cancelled-run-is-not-repeated":        "TestRunThatAlwaysLosesItsSessionIsRepeatedOnce",
	"cancelled-run-is-repeated-forever":    "TestRunThatAlwaysLosesItsSessionIsRepeatedOnce",

	"record-names-no-lock":              "TestVirtualALockOutlastsItsCluster/all_processes_crash/detached",
	"pages-are-not-restored":            "TestVirtualEveryLongLockIsStoredAndNoFreeKeyWaits/crash",
	"missing-page-is-empty":             "TestVirtualAMissingPageBlocksTheNextClusterUntilReform",
	"uncounted-page-counts":             "TestVirtualTheWitnessCoversEveryExpiry/the_first_lock_in_a_page",
	"short-locks-are-not-waited-out":    "TestVirtualTheWitnessCoversEveryExpiry/a_short_lock",
	"short-lock-needs-its-caller":       "TestVirtualAShortLockIsRecordedEvenIfItsCallerDidNotAsk",
	"stale-policy-skip-the-record":      "TestVirtualAnExtensionIsRecordedOnceAWitnessIsAdded/by_its_handle",
	"clean-end-trusts-an-old-copy":      "TestVirtualAFullStopKeepsTheLocksWhileTheWitnessFalters/a_long_lock_in_a_brief_outage",
	"long-lock-without-storage":         "TestVirtualAClusterWithoutStorageRefusesLongLocks",
	"holder-reports-nothing":            "TestVirtualALockOutlastsItsCluster/its_holder_survives/detached",
	"survivor-ignores-its-last-entries": "TestVirtualALockOutlastsItsCluster/a_copy_of_the_log_survives/detached",
	"long-lock-needs-no-record":         "TestVirtualALockOutlastsItsCluster/the_only_process_is_partitioned/detached",
	"renewal-is-not-listed-in-full":     "TestVirtualTheWitnessCoversEveryExpiry/a_renewal_without_a_write",
	"unknown-locks-are-ignored":         "TestVirtualUnknownLocksAreWaitedOutUntilReform",
	"late-report-undoes-an-unlock":      "TestVirtualAnUnlockDuringTheOutageIsFinal/no_witness/0s",
	"first-start-refuses-long-locks":    "TestVirtualALongLockAtTheFirstStartWaitsForTheGracePeriod",
	"stored-lock-misses-its-value":      "TestVirtualALockThatIsStoredBeforeItIsDetachedGetsItsValue",
	"lost-page-is-not-rewritten":        "TestVirtualARunningClusterWritesLostPagesAgain/a_quiet_page_is_deleted",

	"page-call-is-cancelled-early": "TestVirtualPagesOnAFullDatabaseCostNoOrdinaryLock/it_stalls",
	"writes-are-not-paced":         "TestVirtualLocksInTheRecordKeepThePaceOfKubernetes",
	"pacing-cuts-an-unlock-short":  "TestVirtualAPacedUnlockIsFinal",

	"fences-follow-a-short-step":   "TestVirtualFencesIgnoreABriefJumpOfTheClock",
	"clean-end-forgets-the-fences": "TestVirtualAWitnessRecordsACleanEnd/in_turn_false",
	"reads-need-no-commit":         "TestVirtualADeposedLeaderConfirmsNoFence",

	"hung-job-stays-green":        "TestVirtualJobsUnderFaults/faulty",
	"takeover-resets-the-backoff": "TestVirtualJobsUnderFaults/faulty",

	"bad-renewal-fails-livez":              "TestLongLife",
	"vpn-outage-fails-livez":               "TestLongLife",
	"departed-servers-are-never-forgotten": "TestLongLife",
	"seeds-are-never-forgotten":            "TestLongLife",
}
