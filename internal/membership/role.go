package membership

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/membership/planner"
	"github.com/godistlock/distlock/internal/replica"
	"github.com/godistlock/distlock/internal/wire"
)

// A rolling update stops the next process as soon as the new one is ready. If votes are still
// moving at that point, the cluster can lose its quorum. The readiness check (RoleStable) therefore
// asks the leader (RoleOf) whether this process's role, as voter, standby or client, is about to
// change, and whether the cluster can afford to lose another voter.

const (
	// stableFor is how long RoleStable caches a success.
	stableFor = base.RefreshInterval
	// riskFor is how long an unresponsive voter keeps new processes from becoming ready. It is longer
	// than LostAfter, so that the leader has time to replace the voter if there is a candidate.
	riskFor = 2 * LostAfter
	// cachedPerMember, multiplied by the number of members, is how long the planned roles are cached
	// (at most reconcileInterval). It far exceeds the planning time per member, so planning stays
	// cheap in a large fleet.
	cachedPerMember = 2 * time.Millisecond
)

// ReplicaIdleTimeout is how long a voter or standby goes without hearing from a leader before it
// checks whether it is still in the Raft configuration. It is longer than an election.
const ReplicaIdleTimeout = 3 * time.Second

// RaftRole is the leader's response to a RoleCall.
type RaftRole struct {
	Suffrage planner.Suffrage // the caller's role in the Raft configuration; 0 for a client
	Pending  string           // describes an upcoming role change; "" if there is none
	// Risk explains why the cluster would lose quorum if one more process stopped. It is "" if there
	// is no such risk, or if waiting wouldn't remove it.
	Risk string
}

// IsChanging reports whether the leader plans to change the role.
func (r RaftRole) IsChanging() bool { return r.Pending != "" }

// HasRisk reports whether stopping another process could cost the cluster its quorum.
func (r RaftRole) HasRisk() bool { return r.Risk != "" }

// RoleCall asks the leader for an instance's role.
type RoleCall struct {
	Server, Instance wire.UUID
	First            bool // the caller has never been ready, and needs RaftRole.Risk
	// DialBack is the address at which the leader should dial the caller, or "". If it is set and the
	// caller may vote, the role is reported as pending until the dial succeeds.
	DialBack string
}

// RoleOf handles a RoleCall. A barrier confirms that this process was still the leader after the
// call began.
func (mg *Manager) RoleOf(ctx context.Context, term *leader.Term, call RoleCall) (RaftRole, error) {
	ts := mg.stateOf(term)
	began := time.Now()
	server := call.Server
	mg.beginDialBack(term, call)
	if err := term.Barrier(ctx); err != nil {
		return RaftRole{}, err
	}
	// Check for a change in progress before fetching the plan, because a cached plan may not show it.
	changing := ts.isChanging(server)
	p, err := mg.plannedRoles(term)
	if err != nil {
		return RaftRole{}, err
	}
	s := RaftRole{Suffrage: p.now[server]}
	undialed := ts.pendingDialBack(call, p)
	switch planned := p.planned[server]; {
	case term.View().InGracePeriod():
		s.Pending = term.GraceText()
	// Check for a pending dial-back early, because a process that can't be dialed also matches most of
	// the cases below.
	case undialed != "":
		s.Pending = undialed
	case changing:
		s.Pending = "its role in the Raft group is being changed"
	case p.servers[call.Instance] != server: // gossip may not have the instance's server ID yet
		s.Pending = "the leader has not yet discovered this process through gossip"
	case call.First && p.awaitsWitness[server]:
		s.Pending = "the leader will not assign it a role until both have reached the witness"
	case planned != s.Suffrage:
		s.Pending = "it is about to become a " + roleText(planned)
	case s.Suffrage != 0 && server != mg.host.Facts().Server && !keepsUp(term, server, time.Now()):
		s.Pending = "its log is behind the leader's"
	case call.First:
		s.Risk = cmp.Or(p.formatRisk(server), mg.releaseRisk(term, p.lacksWitness[server]), mg.riskSince(ctx, term, p, began))
	}
	return s, nil
}

// NextVoter returns the name of a process that is about to become a voter, or "".
func (mg *Manager) NextVoter(term *leader.Term) string {
	p, err := mg.plannedRoles(term)
	if err != nil {
		return "" // Raft has stopped
	}
	for _, m := range mg.peers.Gossip.Members() {
		if p.promotes(m.Server) {
			return m.Name
		}
	}
	return ""
}

func (p plannedRoles) promotes(server wire.UUID) bool {
	return p.planned[server] == planner.Voter && p.now[server] != planner.Voter
}

// formatRisk returns the RaftRole.Risk message for a process that can't read the log and so can
// never replace a voter. It returns "" for other processes, or if the cluster has a voter to spare.
// Without this check, a rollback would continue until it had stopped every process that can read
// the log.
func (p plannedRoles) formatRisk(server wire.UUID) string {
	if !p.cannotRead[server] || p.hasSpare {
		return ""
	}
	return "this release cannot read the log because the cluster has used a newer feature, " +
		"and the other processes have no voter to spare; upgrade this process or set NoVote, or stop all processes to roll back"
}

// releaseRisk returns RaftRole.Risk for a process that can't replace a voter yet because it has no
// witness. Without this check, a rollout that removes the witness would stop every voter before the
// cluster is able to continue without it.
func (mg *Manager) releaseRisk(term *leader.Term, lacksWitness bool) string {
	if !lacksWitness || !mg.cfg.HasPeers {
		return ""
	}
	err := mg.host.Record().CheckRelease(term)
	if err == nil {
		return ""
	}
	return asReason("this process has no witness, and the cluster cannot continue without it yet: " + err.Error())
}

// asReason truncates text to wire.MaxReason bytes of valid UTF-8.
func asReason(text string) string {
	return strings.ToValidUTF8(text[:min(len(text), wire.MaxReason)], "")
}

func roleText(s planner.Suffrage) string {
	switch s {
	case planner.Voter:
		return "voter"
	case planner.Nonvoter:
		return "standby"
	}
	return "client"
}

// plannedRoles returns each server's current and planned role. The result is cached briefly while
// the configuration is unchanged. The cache time grows with the cluster: a large one has many
// callers, while in a small one a new process shouldn't have to wait.
func (mg *Manager) plannedRoles(term *leader.Term) (plannedRoles, error) {
	ts := mg.stateOf(term)
	ts.plannedMu.Lock()
	defer ts.plannedMu.Unlock()
	conf, index, err := term.Replica.Configuration()
	if err != nil {
		return plannedRoles{}, err
	}
	cachedFor := min(time.Duration(len(ts.plannedRoles.servers))*cachedPerMember, reconcileInterval)
	if p := ts.plannedRoles; time.Since(p.at) < cachedFor && slices.Equal(p.of, conf.Servers) {
		return p, nil
	}
	at := time.Now()
	v := mg.plannerInputs(term, conf, index)
	p := plannedRoles{
		at: at, of: conf.Servers, now: make(map[wire.UUID]planner.Suffrage), planned: make(map[wire.UUID]planner.Suffrage),
		servers:       instancesOf(mg.host.Facts().Cluster, mg.peers.Gossip.Members()),
		awaitsWitness: make(map[wire.UUID]bool), lacksWitness: make(map[wire.UUID]bool),
		cannotRead: make(map[wire.UUID]bool), cannotVote: make(map[wire.UUID]bool), hasSpare: planner.HasSpare(v),
	}
	for _, c := range v.Members {
		if c.Alive {
			p.awaitsWitness[c.Server] = c.AwaitsWitness
			p.lacksWitness[c.Server] = c.LacksWitness
			mayVote := c.MayVote || c.LacksWitness && mg.cfg.HasPeers // the cluster could drop its witness
			p.cannotRead[c.Server] = mayVote && c.Format < v.Format
			p.cannotVote[c.Server] = !mayVote
		}
	}
	for _, s := range v.Config {
		p.now[s.ID] = s.Suffrage
	}
	for _, s := range planner.FinalConfig(v) {
		p.planned[s.ID] = s.Suffrage
	}
	ts.plannedRoles = p
	return p, nil
}

// riskSince explains why the cluster would lose quorum if one more process stopped, or returns "".
// A voter only counts as alive if it responds to the leader after the given time. Voters don't
// respond continuously, so riskSince allows them a few Raft heartbeat intervals before it reports a
// risk.
func (mg *Manager) riskSince(ctx context.Context, term *leader.Term, p plannedRoles, since time.Time) string {
	ctx, cancel := context.WithDeadline(ctx, since.Add(leader.HeardWithin/2))
	defer cancel()
	tick := time.NewTicker(replica.HeartbeatInterval / 20)
	defer tick.Stop()
	for {
		risk := mg.risk(term, p, since)
		if risk == "" {
			return ""
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return risk
		}
	}
}

// risk is like riskSince, but doesn't wait for more responses from the voters.
func (mg *Manager) risk(term *leader.Term, p plannedRoles, since time.Time) string {
	self := mg.host.Facts().Server
	var voters, living int
	silent := false
	promoted := false
	for server, s := range p.now {
		if s != planner.Voter {
			continue
		}
		voters++
		heard, _ := term.Replica.LastContact(server, term.Number)
		if server == self || heard.After(since) {
			living++
		} else if term.UnresponsiveFor(server, since) < riskFor {
			silent = true
		}
	}
	for server := range p.planned {
		promoted = promoted || p.promotes(server)
	}
	switch {
	case planner.Majority(voters, living-1):
		return ""
	case silent:
		return fmt.Sprintf("only %d of %d voters are responding, and the lost one has not been replaced yet", living, voters)
	case promoted:
		return "another voter is about to be added"
	}
	return ""
}

// instancesOf maps each live instance of cluster to its server.
func instancesOf(cluster wire.UUID, members []gossip.Member) map[wire.UUID]wire.UUID {
	instances := make(map[wire.UUID]wire.UUID, len(members))
	for _, m := range members {
		if gossip.IsLive(m) && m.Cluster == cluster {
			instances[m.Instance] = m.Server
		}
	}
	return instances
}

// AskRole queries the leader for this process's role.
func (mg *Manager) AskRole(ctx context.Context, first bool) (RaftRole, error) {
	call := RoleCall{Server: mg.host.Facts().Server, Instance: mg.cfg.Instance, First: first}
	body, err := mg.askLeader(ctx, wire.CallRole, call.Encode())
	if err != nil {
		return RaftRole{}, err
	}
	return DecodeRaftRole(body)
}

// RoleStable returns nil if this process's role isn't about to change and its log is up to date.
//
// Until its first success, RoleStable also requires that the cluster can afford to lose another
// process, because a rolling update stops the next process once this one is ready. Later calls skip
// that check, so that a voter failure doesn't make every other process unready.
func (mg *Manager) RoleStable(ctx context.Context) error {
	mg.mu.Lock()
	first := mg.stableAt.IsZero()
	fresh := !first && time.Since(mg.stableAt) < stableFor
	mg.mu.Unlock()
	if fresh {
		return nil
	}
	return mg.checkRole(ctx, first, mg.AskRole)
}

// checkRole is RoleStable without the cache. It queries the leader through ask.
func (mg *Manager) checkRole(ctx context.Context, first bool, ask func(context.Context, bool) (RaftRole, error)) error {
	switch self := mg.host.Facts(); {
	case self.DiskErr != nil:
		return self.DiskErr
	case first && self.VerificationErr != nil:
		return self.VerificationErr
	}
	if err := mg.awaitLink(ctx); err != nil {
		return fmt.Errorf("%w: this process is still looking for the leader: %w", base.ErrNoQuorum, err)
	}
	s, err := ask(ctx, first)
	switch {
	case err != nil:
		return fmt.Errorf("%w: the leader has not reported whether this process's role is stable: %w", base.ErrNoQuorum, err)
	case s.IsChanging():
		return fmt.Errorf("the role of this process is not settled: %s", s.Pending)
	case first && s.HasRisk():
		return fmt.Errorf("locks work, but no other process may stop now: %s", s.Risk)
	}
	mg.mu.Lock()
	mg.stableAt = time.Now()
	mg.mu.Unlock()
	return nil
}

// awaitLink blocks until this process is the leader or its session has connected to the leader.
// Without this wait, every readiness probe would search for the leader separately, just when a new
// leader can least afford the handshakes.
func (mg *Manager) awaitLink(ctx context.Context) error {
	for {
		changed := mg.host.Changed()
		if mg.peers.LeaderConn() != nil || mg.peers.LeaderState().Leads {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// Encode returns the body of a wire.CallRole.
func (c RoleCall) Encode() []byte {
	w := wire.NewWriter()
	w.UUID(c.Server)
	w.UUID(c.Instance)
	w.Bool(c.First)
	if c.DialBack != "" {
		w.String(c.DialBack)
	}
	return w.Bytes()
}

// DecodeRoleCall decodes the result of RoleCall.Encode.
func DecodeRoleCall(body []byte) (RoleCall, error) {
	r := wire.NewReader(body)
	c := RoleCall{Server: r.UUID(), Instance: r.UUID(), First: r.Bool()}
	if r.More() {
		c.DialBack = r.Text(wire.MaxText)
	}
	return c, r.End()
}

// Encode returns the reply to a wire.CallRole.
func (r RaftRole) Encode() []byte {
	w := wire.NewWriter()
	w.Array(3)
	w.Uint(uint64(r.Suffrage))
	w.String(r.Pending)
	w.String(r.Risk)
	return w.Bytes()
}

// DecodeRaftRole decodes the result of RaftRole.Encode.
func DecodeRaftRole(body []byte) (RaftRole, error) {
	r := wire.NewReader(body)
	f := r.Fields("role", 3)
	suffrage := r.Uint()
	if suffrage > uint64(planner.Nonvoter) {
		r.Fail("suffrage %d", suffrage)
	}
	s := RaftRole{Suffrage: planner.Suffrage(suffrage), Pending: r.Text(wire.MaxReason), Risk: r.Text(wire.MaxReason)}
	f.End()
	return s, r.End()
}
