package backend

import (
	"cmp"
	"slices"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/dashboard/diagnose"
	"github.com/godistlock/distlock/internal/formation/self"
	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/membership"
	"github.com/godistlock/distlock/internal/wire"
)

// OwnSetup holds information that is only available from the user's Config.
type OwnSetup struct {
	MeantAlone bool // the user explicitly set Expect to 1
	// LooksUpPeers means that the seed list comes from DNS or Discover, which may list a process late.
	LooksUpPeers bool
	Mistakes     []string // descriptions of settings that are probably mistyped
}

// unlistedAfter is how long a voter must be missing from the seed list before we report it, since
// discovery lags by a few seconds.
const unlistedAfter = membership.ListedFor

// watchSetup refreshes Backend.setup, which describes the deployment, and logs a warning for each
// risk in the deployment. It only does so while this process is the leader.
func (r *recorder) watchSetup(now time.Time) {
	term := r.host.Term()
	leads := term != nil && term.IsReady()
	switch {
	case !leads || !r.mayHaveRisks():
		r.unlisted = nil
		r.setup.Store(nil)
		return
	case now.Sub(r.setupAt) < recordEvery/2:
		return
	}
	setup := r.setupOf(term, now)
	r.setupAt = now
	r.setup.Store(&setup)
	warned := make(map[string]*base.LogLimiter)
	for _, f := range setup.Risks() {
		warned[f.ID] = r.warned[f.ID]
		if warned[f.ID] == nil {
			warned[f.ID] = new(base.LogLimiter)
		}
		if warned[f.ID].Allow(now) {
			r.cfg.Logger.Warn("risky setup", "cause", f.ID, "reason", f.Text+" "+f.Help)
		}
	}
	r.warned = warned
}

// mayHaveRisks reports whether the deployment is worth checking for risks. It returns false for
// test clusters.
//
// On loopback, the only risk is a process that is running alone by mistake, because it has a
// witness but started without its environment variables.
func (r *recorder) mayHaveRisks() bool {
	aloneByMistake := r.hasNoPeers() && !r.cfg.Setup.MeantAlone
	return !r.cfg.Hooks.NoSetupWarnings && (!r.isOnLoopback() || aloneByMistake)
}

func (r *recorder) isOnLoopback() bool {
	return r.cfg.Loopback && r.peers.Gossip.Advertised().Addr().IsLoopback()
}

// hasNoPeers reports whether this process is alone and has no way to find others. It is false if
// other voters have failed, because that explains it better than a wrong setting.
func (r *recorder) hasNoPeers() bool {
	hasFailed := func(m gossip.Member) bool { return !self.HasLeft(m) }
	return r.cfg.NoSeeds && r.peers.Gossip.Size() <= 1 && !slices.ContainsFunc(r.formation.Voters.Former(), hasFailed)
}

// countMayVote returns the number of live processes that may vote, including this one.
func (r *recorder) countMayVote() (n int) {
	for _, m := range r.peers.Gossip.Members() {
		if m.MayVote && gossip.IsLive(m) {
			n++
		}
	}
	return n
}

// RunsAlone reports whether this process is a cluster of one with no way to find others, which the
// dashboard shows as the "no-peers" finding. It does not block.
func (b *Backend) RunsAlone() bool { return b.setup.Load().RunsAlone() }

// isMeantFew reports whether the service has declared that it may have only one or two replicas, by
// setting Expect to 1 although its witness makes that the default. The cluster can't work this out
// by itself, because a third replica that never came back looks the same.
func (b *Backend) isMeantFew() bool { return b.cfg.Setup.MeantAlone && b.formation.witness().InUse }

// ExpectedVoters returns the number of voters below which the cluster led by term lacks one.
func (b *Backend) ExpectedVoters(term *leader.Term) int {
	if b.isMeantFew() {
		return 1
	}
	return term.View().Voters()
}

// addMistakes records the settings of one process that are probably mistyped.
func addMistakes(v *diagnose.Facts, member string, texts []string) {
	for _, text := range texts {
		v.Mistakes = append(v.Mistakes, diagnose.Mistake{Member: member, Text: text})
	}
}

// setupOf describes the deployment from the leader's point of view. It also tracks, in r.unlisted,
// how long each voter has been missing from the seed list.
func (r *recorder) setupOf(term *leader.Term, now time.Time) diagnose.Setup {
	if r.isOnLoopback() {
		return diagnose.Setup{Loopback: true, NoPeers: true, Witness: r.cfg.HasWitness}
	}
	voters := r.formation.voters()
	state := term.View()
	w := r.formation.witness()
	s := diagnose.Setup{
		Voters: len(voters), NoPeers: r.hasNoPeers(), Durable: state.Durable(),
		FoundsAlone: r.cfg.Expect == 1 && r.cfg.Setup.LooksUpPeers && !r.cfg.HasWitness && r.countMayVote() > 1,
		// Treat the witness as in use during the grace period too, because a new cluster only grants
		// locks after writing the witness record.
		Witness: w.InUse || w.Timeout > 0 && state.InGracePeriod(),
	}
	s.UDPBlocked = r.peers.Gossip.UDPBlocked()
	s.Misdirected = r.formation.RollCalls.Latest().Misdirected()
	unlisted := make(map[wire.UUID]time.Time)
	machines := make(map[string][]string)
	for server := range voters {
		name := r.peers.NameOf(server)
		if server == r.formation.serverID() {
			name = r.cfg.Name
		} else if term.UnresponsiveFor(server, now) > leader.HeardWithin {
			continue // the dashboard reports unresponsive voters separately
		}
		if r.membership.IsUnlisted(term, server) {
			unlisted[server] = cmp.Or(r.unlisted[server], now)
			if now.Sub(unlisted[server]) >= unlistedAfter {
				s.Unlisted = append(s.Unlisted, name)
			}
		}
		if ses, _ := state.SessionNamed(name); ses.Boot != "" {
			machines[ses.Boot] = append(machines[ses.Boot], name)
			if len(machines[ses.Boot]) > len(s.Together) {
				s.Together = machines[ses.Boot]
			}
		}
	}
	r.unlisted = unlisted
	slices.Sort(s.Unlisted)
	slices.Sort(s.Together)
	return s
}
