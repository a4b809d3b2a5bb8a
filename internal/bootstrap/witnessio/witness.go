package witnessio

import (
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/bootstrap/lockpages"
	"github.com/godistlock/distlock/internal/bootstrap/witness"
	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/membership"
	"github.com/godistlock/distlock/internal/peers"
)

// Witness reads and writes the witness record on behalf of one process. If Config.Store is nil, it
// makes no calls.
type Witness struct {
	ctx        context.Context // cancelled when the node closes
	cfg        Config
	host       Host
	node       Node
	raft       Replica
	peers      *peers.Peers
	membership *membership.Manager
	fenceClock *leader.FenceClock

	client   *Client     // nil without a witness
	pages    *pageClient // nil without a witness
	platform *platform   // nil without a platform
	began    time.Time   // when this process started

	// Lease is the lease from this process's latest heartbeat, or from its leader's latest report.
	Lease *Lease

	// callLock is held while a goroutine waits for witness calls. It is a channel because blocking on
	// a mutex would keep virtual time from advancing in tests.
	callLock     chan struct{}
	heartbeats   heartbeatState
	descriptions descriptions
	cleanEnd     atomic.Pointer[cleanEnd]         // nil until this process commits a termination
	jobReader    atomic.Pointer[jobReader]        // for the latest term's heartbeats; or nil
	keeper       atomic.Pointer[lockpages.Keeper] // the latest term's; or nil

	recreationLog base.LogLimiter // rate-limits the warning in checkRecreation

	mu           sync.Mutex     // guards the fields below
	calls        callState      // the results and errors of calls to the store
	claim        witness.Claim  // the latest takeover attempt
	report       witness.Report // the latest report from a leader
	location     Location       // zero until the platform has responded
	terminations witness.TerminationReports
	unused       unusedLog
	lostWrites   lostWrites
	lastFailure  seenFailure
}

// New returns a Witness. It starts no goroutines: the node runs Watch, Follow and Lead. Background
// work stops when ctx is done.
func New(ctx context.Context, cfg Config, d Deps) *Witness {
	return &Witness{
		ctx: ctx, cfg: cfg, host: d.Host, node: d.Node, raft: d.Replica, peers: d.Peers, membership: d.Membership, fenceClock: d.FenceClock,
		client: newClient(cfg), pages: newPageClient(cfg), platform: newPlatform(cfg), began: time.Now(),
		Lease: &Lease{Clock: cfg.Clock}, callLock: make(chan struct{}, 1),
		heartbeats: heartbeatState{urgent: make(chan struct{}, 1), requested: make(chan struct{}, 1), onAck: make(chan struct{})},
	}
}

func newClient(cfg Config) *Client {
	if cfg.Store == nil {
		return nil
	}
	return &Client{Store: cfg.Store, Group: cfg.Group, Spawner: cfg.Spawner, Logger: cfg.Logger, restricts: make(chan struct{}, 1)}
}

// IsConfigured reports whether this process has a witness.
func (w *Witness) IsConfigured() bool { return w.client != nil }

func (w *Witness) settings() witness.Settings {
	server := witness.Server{Name: w.cfg.Name, Addr: w.cfg.Addr, ID: w.host.Identity().Server, Proof: w.cfg.Proof}
	w.mu.Lock()
	server.Platform = w.location.PlatformIdentity
	w.mu.Unlock()
	return witness.Settings{
		Server: server, Timeout: w.cfg.WitnessTimeout, SessionTTL: w.cfg.SessionTTL,
		MayVote: w.cfg.MayVote, NoSeeds: w.cfg.NoSeeds, HasDataDir: w.cfg.HasDataDir,
		HasPlatform: w.platform != nil, ChoosesTimeout: w.cfg.ChoosesTimeout,
	}
}

// Gather collects the facts on which package witness bases its decisions. If witness calls are
// failing, it also returns their error.
//
// It reads the clock before anything else. If the process is paused partway through, f.Now is then
// too early rather than too late, so a takeover can't appear due before it is.
func (w *Witness) Gather() (f witness.Facts, failure error) {
	f, failure = w.gatherOwn()
	w.host.AddFacts(&f)
	// A zero LeaderLost normally means that the process has a leader. If it has never connected to
	// one, it just hasn't started looking yet, so treat it as leaderless since startup.
	if f.LeaderLost.IsZero() && !w.peers.EverConnected() {
		f.LeaderLost = w.began
	}
	return f, failure
}

// gatherOwn collects the subset of Gather's facts that covers what this process has observed and
// which cluster it is in. It doesn't use gossip, because gossip needs these values before it
// starts.
func (w *Witness) gatherOwn() (f witness.Facts, failure error) {
	f.Now = time.Now()
	f.Settings = w.settings()
	failure = w.addState(&f)
	id := w.host.Identity()
	f.Failing = failure != nil
	f.Cluster = id.Cluster
	f.Open = id.Open
	f.Leads = w.node.Term() != nil
	f.Witnessed = w.raft.Witnessed() || f.HasReport() && f.Report.Witnessed
	return f, failure
}

// addState copies the fields that mu guards into f.
func (w *Witness) addState(f *witness.Facts) (failure error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f.Seen = w.calls.seen
	f.MayWrite = w.calls.mayWrite
	f.Claim = w.claim
	f.Report = w.report
	f.Terminations = w.terminations
	return w.calls.failure()
}

// Facts collects the inputs for package witness. Unlike Gather, it doesn't return the error that
// witness calls are failing with.
func (w *Witness) Facts() witness.Facts {
	f, _ := w.Gather()
	return f
}

// LastSeen returns the record as of the latest successful call.
func (w *Witness) LastSeen() witness.ObservedRecord {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.calls.seen
}

// Failure returns the error that this process's witness calls are failing with, or nil if they
// work.
func (w *Witness) Failure() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.calls.failure()
}

// SwapsFail reports whether this process's last attempt to write the record failed, and nothing has
// shown since that writes work.
func (w *Witness) SwapsFail() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.calls.swapErr != nil
}

// Decides reports whether the witness alone determines if this process may bootstrap a cluster.
func (w *Witness) Decides() bool { return w.IsConfigured() && w.Facts().Decides() }

// HeedsRollCall reports whether a passing roll call lets this process bootstrap a cluster.
func (w *Witness) HeedsRollCall() bool { return !w.Decides() || w.Facts().NeedsRollCall() }

// LongestTakeover returns the longest takeover time, Timeout plus SessionTTL, of any record that
// this process has seen.
func (w *Witness) LongestTakeover() time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.calls.longestTakeover
}

// Status returns this process's view of its witness. It doesn't block.
func (w *Witness) Status() witness.Status {
	if !w.IsConfigured() {
		return witness.Status{}
	}
	f, failure := w.Gather()
	return f.Status(textOf(failure), w.Lease.Left(f.Cluster))
}

// Risk describes the setting that could make the store lose writes, or returns "". Only the leader
// reports such a setting, because other processes rarely write.
func (w *Witness) Risk() string {
	if !w.IsConfigured() || w.node.Term() == nil {
		return ""
	}
	return w.client.Risk()
}

func textOf(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

// repeat runs a function repeatedly until the node shuts down. The second callback returns the time
// of the next run, or false if none is needed yet.
func (w *Witness) repeat(round func() error, due func(witness.Facts, witness.Attempt) (time.Time, bool), last witness.Attempt) {
	for {
		changed := w.node.Changed()
		f := w.Facts()
		// Check again at least every RefreshInterval, because the node's Changed channel doesn't fire
		// when the leader is lost.
		wait := base.RefreshInterval
		if next, ok := due(f, last); ok {
			wait = min(wait, time.Until(next))
		}
		if wait <= 0 {
			last = attempt(f, round)
		}
		if base.Sleep(w.ctx, wait, changed) != nil {
			return
		}
	}
}

// attempt runs the given function once, and returns a witness.Attempt with its timing and outcome.
func attempt(f witness.Facts, round func() error) witness.Attempt {
	err := round()
	return witness.Attempt{
		Cluster: f.Cluster, Platform: f.Settings.Server.Platform, RollPassed: f.RollPassed,
		Began: f.Now, Ended: time.Now(), Failed: err != nil, Jitter: rand.Float64(),
	}
}
