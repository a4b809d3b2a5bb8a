package replica

import (
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/hostmemory"
	"github.com/godistlock/distlock/internal/metrics"
	"github.com/godistlock/distlock/internal/replica/store"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

const (
	// raftCallTimeout bounds an RPC to another server. When this process is overloaded, the timeout is
	// extended by its scheduling lag (see base.Lag).
	raftCallTimeout = base.CallTimeout

	// commitTimeout is how often an idle leader resends its commit index. Raft adds up to 100% jitter,
	// so a follower may apply the last entry up to 500 ms late. A shorter interval would mean more
	// traffic in an idle cluster.
	commitTimeout = 250 * time.Millisecond

	// maxAppendEntries is how many entries Raft reads for one request. Each can be up to 1 MiB, so the
	// transport trims the request to about maxAppendBytes.
	maxAppendEntries = 128
	cachedLog        = 4 << 20 // bytes of recent entries, cached for replication

	// shutdownTimeout bounds Shutdown if the disk hangs.
	shutdownTimeout = base.TaskTimeout
)

// Config configures a Replica.
type Config struct {
	Server   wire.UUID
	Dir      string       // the DataDir; "" keeps the log and snapshots in memory
	Memory   *Memory      // holds log and snapshots if Dir is ""
	FSM      *raftfsm.FSM // the state machine; must not have been used before
	Streams  *Streams
	Logger   hclog.Logger
	OnResult func(*raftfsm.Result)
	// Throttle runs before an entry is read from the store or applied, and may wait for a garbage
	// collection. It may be nil.
	Throttle func(hostmemory.Locks)
	// OnFailure is called at most once, when a store fails or an entry can't be applied. It must stop
	// Raft's traffic before it returns.
	OnFailure func(error)
	// OnDiskHang is called with true when the disk hangs, and with false when it recovers.
	OnDiskHang func(bool)
	// Stopping reports whether the process is about to leave the cluster. It may be nil.
	Stopping  func() bool
	LogWrites *metrics.Timer // measures writes to the log; may be nil
	Lag       *base.Lag      // scheduling lag, which extends timeouts; may be nil
	Spawner   *base.Spawner
	Hooks     Hooks
}

// Replica is this process's server in the Raft group: its log, state machine and Raft instance.
type Replica struct {
	cfg       Config
	started   time.Time
	FSM       *raftfsm.FSM
	Raft      *raft.Raft
	store     *failStop
	parallel  *parallelLog // wraps store, so a leader writes its log while replicating it
	confs     *configurations
	validator *validator // checks and rewrites incoming requests before Raft sees them
	transport *transport
	standbys  standbyPacer
	// Changes receives a value when the leader or the configuration may be about to change.
	Changes chan struct{}

	// running is the Raft instance, for callbacks that may run before NewRaft has returned. It is nil
	// until then.
	running atomic.Pointer[raft.Raft]

	proposer atomic.Pointer[Proposer] // the current Proposer; nil until NewProposer is called

	// contactAtCandidacy is Raft's LastContact at the time it last became a candidate.
	contactAtCandidacy atomic.Pointer[time.Time]

	growth      logGrowth
	campaigning atomic.Bool    // campaignIfRemoved has a campaign in progress
	resigning   atomic.Bool    // a Resign is in progress
	background  base.WaitGroup // tracks the goroutine that takes a snapshot
	watching    base.WaitGroup // tracks the timer loop (watch), heartbeats and campaigns

	suspicion    suspicion
	candidates   candidates
	wake         chan struct{}         // makes the timer loop recheck its timers
	stateChanges chan raft.Observation // tells the timer loop that Raft's role or leader changed

	reloading sync.Mutex // serializes changes to Raft's ReloadableConfig

	stop    sync.Once
	stopped chan struct{} // closed once Raft.Shutdown has been called

	drained   chan struct{} // closed once Raft's goroutines have exited
	unapplied []*raft.Log   // set before drained is closed; see laststate.go
}

// Start opens the stores and starts Raft. If the stores are empty and a bootstrap configuration is
// given, that becomes Raft's first configuration. NewRaft panics on data that it cannot decode;
// Start returns the panic as an error.
func Start(cfg Config, bootstrap *raft.Configuration) (*Replica, error) {
	r := &Replica{
		cfg: cfg, FSM: cfg.FSM, growth: logGrowth{limit: maxLog},
		Changes: make(chan struct{}, 1), wake: make(chan struct{}, 1), stateChanges: make(chan raft.Observation, 1),
		stopped: make(chan struct{}), drained: make(chan struct{}),
	}
	logs, snaps, err := openStores(cfg, r.throttle)
	if err != nil {
		return nil, err
	}
	r.started = time.Now()
	logs, snaps = cfg.Hooks.wrap(logs, snaps)
	r.store = newFailStop(logs, failStopConfig{
		Name: storeName(cfg.Dir), OnPoison: cfg.OnFailure, OnMute: cfg.OnDiskHang, LogWrites: cfg.LogWrites,
		Lag: cfg.Lag, Spawner: cfg.Spawner,
	})
	r.FSM.OnResult(r.checkResult)
	if cfg.Hooks.Opened != nil {
		cfg.Hooks.Opened(r.FSM)
	}
	conf := raftConfig(cfg)
	r.parallel = writeInParallel(r.store, conf.LocalID, r.running.Load)
	log := store.CacheRecent(throttledLog{r.parallel, r.throttle}, cachedLog)
	held := localLog{Log: log, Applied: r.applied}
	network := r.parallel.Transport(newPools(cfg, r.isServer))
	r.validator = newValidator(cfg.Spawner, network, held, r.editVoteRequest, r.follows)
	r.transport = newTransport(currentTermOnly{r.validator, r.currentTerm}, r.replicatesTo)
	if bootstrap != nil {
		//nolint:forbidigo // this is the one bootstrap
		err = r.store.Do(func() error { return raft.BootstrapCluster(conf, log, r.store, snaps, r.transport, *bootstrap) })
		if err != nil && !errors.Is(err, raft.ErrCantBootstrap) {
			return nil, errors.Join(fmt.Errorf("first configuration of the Raft group: %w", err), r.transport.Close(), r.parallel.Close())
		}
	}
	err = r.store.Do(func() (err error) { // Do turns a panic in NewRaft into an error
		stoppable := r.store.Snapshots(snaps)
		if err := store.CheckSnapshots(storeName(cfg.Dir), r.store, stoppable); err != nil {
			return err
		}
		r.confs, err = watchConfigurations(log, stoppable)
		if err != nil {
			return err
		}
		r.confs.changed = r.Changes
		fsm := r.store.FSM(&measuredFSM{FSM: r.FSM, throttle: r.throttle, applied: r.onApplied})
		filtered := lateEntryFilter{r.confs.Log(), &r.proposer}
		outgoing := freshCampaignOnly{pacedTransport{r.transport, r}, r.isCampaignStale}
		r.Raft, err = raft.NewRaft(conf, fsm, caughtLog{filtered, cfg.Spawner}, r.parallel, r.confs.Snapshots(), caughtTransport{outgoing, cfg.Spawner})
		r.running.Store(r.Raft)
		return err
	})
	if err != nil {
		return nil, errors.Join(err, r.transport.Close(), r.parallel.Close())
	}
	r.Raft.RegisterObserver(raft.NewObserver(r.stateChanges, false, func(o *raft.Observation) bool {
		if o.Data == raft.Candidate { // Raft calls this filter before its main loop continues
			r.recordCandidacy()
		}
		_, state := o.Data.(raft.RaftState)
		_, leader := o.Data.(raft.LeaderObservation)
		if state || leader {
			base.Wake(r.Changes)
		}
		return state || leader
	}))
	r.cfg.Spawner.GoIn(&r.watching, r.watch) // exits when the transport closes
	return r, nil
}

// Memory holds the log and snapshots of a process without a DataDir.
//
// Invariant: a server ID keeps the same Memory across restarts of its Replica. A server that lost
// its stores could vote twice in one term, or vote without the entries that it helped commit.
type Memory struct {
	log       store.Store
	snapshots raft.SnapshotStore
}

// NewMemory returns empty stores.
func NewMemory() *Memory {
	return &Memory{log: store.Memory(), snapshots: store.MemorySnapshots()}
}

func openStores(cfg Config, throttle func()) (store.Store, raft.SnapshotStore, error) {
	if cfg.Dir == "" {
		return cfg.Memory.log, cfg.Memory.snapshots, nil
	}
	logs, err := store.OpenThrottled(cfg.Dir, throttle)
	if err != nil {
		return nil, nil, err
	}
	snaps, err := store.FileSnapshots(filepath.Clean(cfg.Dir), cfg.Logger)
	if err != nil {
		return nil, nil, errors.Join(err, logs.Close())
	}
	return logs, snaps, nil
}

func raftConfig(cfg Config) *raft.Config {
	conf := raft.DefaultConfig()
	conf.LocalID = raft.ServerID(cfg.Server.String())
	conf.HeartbeatTimeout = raftTimeout
	conf.ElectionTimeout = raftTimeout
	conf.LeaderLeaseTimeout = raftTimeout
	conf.CommitTimeout = commitTimeout
	conf.MaxAppendEntries = maxAppendEntries
	conf.BatchApplyCh = true
	conf.ShutdownOnRemove = false
	// Disable Raft's own snapshot trigger, which counts entries. compactIfDue takes snapshots based on
	// the log's size in bytes instead.
	conf.SnapshotThreshold = math.MaxUint64
	conf.NoLegacyTelemetry = true
	conf.Logger = cfg.Logger
	return conf
}

func transportConfig(cfg Config, streams raft.StreamLayer) *raft.NetworkTransportConfig {
	return &raft.NetworkTransportConfig{
		Stream: streams, MaxPool: 3, Timeout: raftCallTimeout, Logger: cfg.Logger,
		// Disable pipelining, because it can leave a follower behind (raft #612, hazard 10). failStop
		// also needs it disabled: after a store failure, a pipeline's reader goroutine would block Raft's
		// shutdown.
		MaxRPCsInFlight: 1,
	}
}

func storeName(dir string) string {
	if dir == "" {
		return "log in memory"
	}
	return dir
}

// Configuration returns Raft's latest configuration and its index. The index may briefly be 0 while
// Raft is switching configurations.
func (r *Replica) Configuration() (raft.Configuration, uint64, error) {
	f := r.Raft.GetConfiguration()
	if err := f.Error(); err != nil { // doesn't block: the future is already resolved
		return raft.Configuration{}, 0, err
	}
	conf := f.Configuration()
	return conf, r.confs.Index(conf), nil // we track the index, because f.Index() is always 0
}

// applied returns the index of the last entry passed to the state machine, or 0 before Raft runs.
func (r *Replica) applied() uint64 {
	if running := r.running.Load(); running != nil {
		return running.AppliedIndex()
	}
	return 0
}

// onApplied runs on Raft's FSM goroutine after each batch of entries.
func (r *Replica) onApplied(logs []*raft.Log) {
	r.standbys.count(logs)
	r.compactIfDue(logs)
}

// replicatesTo reports whether this server should be replicating to the target server. That
// requires this server to be the leader in the given term, and the target to be another server in
// the latest configuration.
func (r *Replica) replicatesTo(to raft.ServerID, term uint64) bool {
	running := r.running.Load()
	if running == nil || to == r.id() {
		return false
	}
	leadsTerm := running.State() == raft.Leader && running.CurrentTerm() == term
	return leadsTerm && r.isServer(to)
}

// isServer reports whether id is in the latest configuration.
func (r *Replica) isServer(id raft.ServerID) bool {
	running := r.running.Load()
	return running != nil && hasServer(running.GetConfiguration().Configuration().Servers, id)
}

func hasServer(servers []raft.Server, id raft.ServerID) bool {
	return slices.ContainsFunc(servers, func(s raft.Server) bool { return s.ID == id })
}

func (r *Replica) id() raft.ServerID { return raft.ServerID(r.cfg.Server.String()) }

// header returns the RPC header for this server's requests.
func (r *Replica) header() raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(r.id()), Addr: []byte(r.id())}
}

// follows reports whether this server is following the given leader in the given term. Raft only
// accepts a leader's heartbeats while that leader's term is still current. We therefore read Raft's
// term last, to catch a term change that happens while we read the leader and the role.
func (r *Replica) follows(leader raft.ServerID, term uint64) bool {
	running := r.running.Load()
	if running == nil {
		return false
	}
	_, known := running.LeaderWithID()
	return known == leader && running.State() == raft.Follower && running.CurrentTerm() == term
}

// Leader returns the leader known to the local Raft instance. It returns the zero UUID if no leader
// is known or the leader's heartbeats have timed out.
func (r *Replica) Leader() wire.UUID {
	_, id := r.Raft.LeaderWithID()
	u, err := wire.ParseUUID(string(id))
	if silent, _ := r.suspects(); silent || err != nil {
		return wire.UUID{}
	}
	return u
}

// reload modifies Raft's ReloadableConfig with the given function, and makes Raft use the result.
func (r *Replica) reload(change func(*raft.ReloadableConfig)) error {
	r.reloading.Lock()
	defer r.reloading.Unlock()
	running := r.running.Load()
	conf := running.ReloadableConfig()
	change(&conf)
	return running.ReloadConfig(conf)
}

// checkResult runs on Raft's FSM goroutine for each entry. It passes the result to OnResult unless
// the replica has stopped.
func (r *Replica) checkResult(result *raftfsm.Result) {
	if result.Err != nil {
		// Stop the replica permanently, so that no further entry is applied and the incomplete state is
		// never snapshotted.
		r.store.Poison(fmt.Errorf("%w: entry %d of the log can't be applied: %w", ErrStateMachine, result.Index, result.Err))
	}
	if r.store.Err() != nil {
		return
	}
	if r.cfg.Hooks.Applied != nil {
		r.cfg.Hooks.Applied(result)
	}
	r.cfg.OnResult(result)
}

// Shutdown stops Raft and closes its streams and stores. It returns within shutdownTimeout even if
// the disk hangs. Goroutines blocked on the disk exit when it recovers.
func (r *Replica) Shutdown() (err error) {
	r.stop.Do(func() {
		done := make(chan error, 1)
		r.cfg.Spawner.Go(func() { // exits after Raft's own goroutines do
			var failure error
			defer func() { done <- failure }()
			defer r.cfg.Spawner.Catch(&failure)
			stopped := r.Raft.Shutdown()
			close(r.stopped)
			r.transport.release()
			r.cfg.Streams.cancelDials()
			r.keepUnapplied()
			r.store.Release() // unblocks Raft's goroutines if they are stuck on the disk
			//nolint:forbidigo // the future of Shutdown only waits for Raft's goroutines
			e := stopped.Error()
			close(r.drained)
			r.background.Wait()
			r.watching.Wait()
			failure = errors.Join(e, r.transport.Close(), r.parallel.Close())
		})
		t := time.NewTimer(shutdownTimeout)
		defer t.Stop()
		select {
		case err = <-done:
		case <-t.C:
			err = fmt.Errorf("raft has not stopped within %s: the disk under %q is unresponsive", shutdownTimeout, r.cfg.Dir)
		}
	})
	return err
}

// Server returns the ID of the local server.
func (r *Replica) Server() wire.UUID { return r.cfg.Server }

// Wall returns the wall-clock time.
func (r *Replica) Wall() time.Time { return r.cfg.Hooks.WallClock() }

// LastContact returns when the given server last responded to this leader in the given term, and
// the highest index at which their logs are known to match. The time is zero if the server hasn't
// responded.
func (r *Replica) LastContact(server wire.UUID, term uint64) (heard time.Time, matched uint64) {
	return r.transport.contactWith(raft.ServerID(server.String()), term)
}

// Roles returns each server's role in the latest configuration, or false if there is no
// configuration yet.
func (r *Replica) Roles() (map[wire.UUID]wire.Suffrage, bool) {
	conf, _, err := r.Configuration()
	if err != nil || len(conf.Servers) == 0 {
		return nil, false
	}
	out := make(map[wire.UUID]wire.Suffrage)
	for _, s := range conf.Servers {
		if u, err := wire.ParseUUID(string(s.ID)); err == nil {
			out[u] = wire.Nonvoter
			if s.Suffrage == raft.Voter {
				out[u] = wire.Voter
			}
		}
	}
	return out, true
}

// FirstConfiguration returns the initial Raft configuration to pass to Start, consisting of the
// given voters. It returns nil if bootstrap is false.
func FirstConfiguration(bootstrap bool, voters []wire.UUID) *raft.Configuration {
	if !bootstrap {
		return nil
	}
	conf := &raft.Configuration{}
	for _, u := range voters {
		conf.Servers = append(conf.Servers, raft.Server{Suffrage: raft.Voter, ID: raft.ServerID(u.String()), Address: raft.ServerAddress(u.String())})
	}
	return conf
}
