package node

import (
	"cmp"
	"slices"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/dashboard/diagnose"
	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/membership"
	"github.com/godistlock/distlock/internal/wire"
)

// unlistedAfter is how long a voter is unlisted before that is reported. Discovery lags by seconds.
const unlistedAfter = membership.ListedFor

// watchSetup keeps Console.setup up to date while this process leads, and logs its risks.
func (o *recorder) watchSetup(now time.Time) {
	cfg, term := &o.node.Config, o.node.Term()
	switch {
	case term == nil || !term.IsReady() || cfg.Hooks.NoSetupWarnings || cfg.Loopback && o.node.Gossip.Advertised().Addr().IsLoopback():
		o.unlisted = nil
		o.setup.Store(nil)
		return
	case now.Sub(o.setupAt) < recordEvery/2:
		return
	}
	setup := o.setupOf(term, now)
	o.setupAt = now
	o.setup.Store(&setup)
	warned := make(map[string]*base.Repeats)
	for _, f := range setup.Risks() {
		if warned[f.ID] = o.warned[f.ID]; warned[f.ID] == nil {
			warned[f.ID] = new(base.Repeats)
		}
		if warned[f.ID].Due(now) {
			cfg.Logger.Warn("risky setup", "cause", f.ID, "reason", f.Text+" "+f.Help)
		}
	}
	o.warned = warned
}

func (o *recorder) setupOf(term *leader.Term, now time.Time) diagnose.Setup {
	n, roll := o.node, o.node.Self.Roll()
	voters, _ := n.Self.VoterSet()
	state, w := term.View(), n.WitnessStatus()
	s := diagnose.Setup{
		Voters: len(voters), Expect: n.Config.Expect, Fixed: roll.Fixed(), Misdirected: roll.Misdirected(),
		NoPeers: n.Config.Alone && n.Gossip.Size() <= 1, Durable: state.Durable(),
		// A new cluster wins the record before it grants.
		Witness: w.InUse || w.Timeout > 0 && state.InGracePeriod(),
	}
	unlisted, machines := make(map[wire.UUID]time.Time), make(map[string][]string)
	for server := range voters {
		name := n.Peers.NameOf(server)
		if server == n.Self.ServerID() {
			name = n.Config.Name
		} else if term.SilentFor(server, now) > leader.HeardWithin { // it has a finding of its own
			continue
		}
		if n.Membership.IsUnlisted(term, server) {
			if unlisted[server] = cmp.Or(o.unlisted[server], now); now.Sub(unlisted[server]) >= unlistedAfter {
				s.Unlisted = append(s.Unlisted, name)
			}
		}
		if ses, _ := state.SessionNamed(name); ses.Boot != "" {
			if machines[ses.Boot] = append(machines[ses.Boot], name); len(machines[ses.Boot]) > len(s.Together) {
				s.Together = machines[ses.Boot]
			}
		}
	}
	o.unlisted = unlisted
	slices.Sort(s.Unlisted)
	slices.Sort(s.Together)
	return s
}
