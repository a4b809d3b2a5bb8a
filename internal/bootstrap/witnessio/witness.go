package witnessio

import (
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/bootstrap/witness"
	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/membership"
	"github.com/godistlock/distlock/internal/peers"
)

// Witness reads and writes the record of the witness. Without Config.Store it makes no calls.
type Witness struct {
	ctx        context.Context // ends when the node closes
	cfg        Config
	host       Host
	node       Node
	raft       Replica
	peers      *peers.Peers
	membership *membership.Manager
	fenceClock *leader.FenceClock

	client   *Client   // nil without a witness
	platform *platform // nil without a platform
	began    time.Time // the start of this process

	// Lease belongs to the cluster of the last beat or report.
	Lease *Lease

	// callLock is held while a goroutine waits for calls of the witness. Unlike a mutex, a channel
	// lets virtual time advance.
	callLock     chan struct{}
	beats        beats
	descriptions descriptions
	cleanEnd     atomic.Pointer[cleanEnd]  // nil until this process has committed one
	jobReader    atomic.Pointer[jobReader] // of the term that has beaten last, or nil

	mu           sync.Mutex     // guards the fields below
	calls        callState      // what the calls of the store have shown
	claim        witness.Claim  // the last attempt to take over
	report       witness.Report // the last answer of a leader
	location     Location       // zero until the platform has answered
	terminations witness.TerminationReports
	unused       unusedLog
}

// New returns the Witness of a process. It starts nothing: the node runs Watch, Follow and Lead.
// The background work ends with ctx.
func New(ctx context.Context, cfg Config, d Deps) *Witness {
	return &Witness{
		ctx: ctx, cfg: cfg, host: d.Host, node: d.Node, raft: d.Replica, peers: d.Peers, membership: d.Membership, fenceClock: d.FenceClock,
		client: newClient(cfg), platform: newPlatform(cfg), began: time.Now(),
		Lease: &Lease{Clock: cfg.Clock}, callLock: make(chan struct{}, 1),
		beats: beats{urgent: make(chan struct{}, 1), requested: make(chan struct{}, 1), onAck: make(chan struct{})},
	}
}

func newClient(cfg Config) *Client {
	if cfg.Store == nil {
		return nil
	}
	return &Client{Store: cfg.Store, Group: cfg.Group, Spawner: cfg.Spawner, Logger: cfg.Logger}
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
		MayVote: w.cfg.MayVote, Alone: w.cfg.Alone, HasDataDir: w.cfg.HasDataDir,
		HasPlatform: w.platform != nil, ChoosesTimeout: w.cfg.ChoosesTimeout,
	}
}

// Gather takes a snapshot for the rules. failure says why f.Failing is set. The clock is read
// first, so that a pause of this process cannot make a takeover seem due too early.
func (w *Witness) Gather() (f witness.Facts, failure error) {
	f, failure = w.gatherOwn()
	w.host.AddFacts(&f)
	if f.LeaderLost.IsZero() && !w.peers.EverConnected() { // the session has not begun to search yet
		f.LeaderLost = w.began
	}
	return f, failure
}

// gatherOwn is the part of Gather that says what this process has seen, and in which cluster it is.
// It does not need gossip, which asks for these facts before it starts.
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

// addState adds the fields that mu guards to f.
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

// Facts is Gather without the failure.
func (w *Witness) Facts() witness.Facts {
	f, _ := w.Gather()
	return f
}

// LastSeen returns the record as the latest successful call has shown it.
func (w *Witness) LastSeen() witness.Seen {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.calls.seen
}

// Failure returns why the witness does not work for this process, or nil.
func (w *Witness) Failure() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.calls.failure()
}

// Decides reports whether only the witness lets this process found a cluster.
func (w *Witness) Decides() bool { return w.IsConfigured() && w.Facts().Decides() }

// HeedsRollCall reports whether a passed roll call lets this process found a cluster.
func (w *Witness) HeedsRollCall() bool { return !w.Decides() || w.Facts().NeedsRollCall() }

// LongestTakeover returns the longest time that a takeover of a record needs, among those that this
// process has read.
func (w *Witness) LongestTakeover() time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.calls.longestTakeover
}

// Status returns what this process knows of its witness. It does not block.
func (w *Witness) Status() witness.Status {
	if !w.IsConfigured() {
		return witness.Status{}
	}
	f, failure := w.Gather()
	return f.Status(textOf(failure), w.Lease.Left(f.Cluster))
}

// Risk returns the setting with which the store can lose writes, or "". Only the leader knows,
// because the others rarely write.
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

// repeat calls round, and again whenever due says so, until the node stops.
func (w *Witness) repeat(round func() error, due func(witness.Facts, witness.Attempt) (time.Time, bool), last witness.Attempt) {
	for {
		changed := w.node.Changed()
		f := w.Facts()
		wait := base.RefreshInterval // at most, because Changed does not report the loss of the leader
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

// attempt calls round, and describes that call.
func attempt(f witness.Facts, round func() error) witness.Attempt {
	err := round()
	return witness.Attempt{
		Cluster: f.Cluster, Platform: f.Settings.Server.Platform, RollPassed: f.RollPassed,
		Began: f.Now, Ended: time.Now(), Failed: err != nil, Jitter: rand.Float64(),
	}
}
