package gossip

import (
	"context"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"net"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/gossip/filter"
	"github.com/godistlock/distlock/internal/transport/discovery"
	"github.com/godistlock/distlock/internal/wire"
)

// KeySize is the size of each of Config.Keys in bytes. The cipher is AES-256.
const KeySize = filter.KeySize

// Config configures a Gossip. Self.Instance, Self.Name and Self.Addr never change after Start.
type Config struct {
	Self  Meta
	Group string // processes of other groups are ignored

	// Stored is a server ID that was saved earlier, and that this process may reuse as long as
	// Self.Server is zero. The member list always includes any other process that has this ID, so that
	// duplicates can be detected.
	Stored wire.UUID

	// Keys encrypt all packets and streams. There are at most eight, of KeySize bytes each. The first
	// key encrypts, and every key decrypts. Input that no key decrypts is dropped. If Keys is nil,
	// nothing is encrypted, and encrypted input is dropped.
	Keys [][]byte

	// Packets is the UDP socket. If Start succeeds, Gossip owns and closes it. If Packets is nil,
	// PacketStreams carries the packets.
	Packets       net.PacketConn
	PacketStreams PacketStreams
	// Dial opens a gossip stream to an IP:port. It must return when ctx is done.
	Dial func(ctx context.Context, addr string) (net.Conn, error)
	// Accept returns the next incoming gossip stream. It returns an error when no more streams will
	// arrive or ctx is done.
	Accept func(ctx context.Context) (net.Conn, error)

	// Seeds returns the IP:port addresses where other processes may be running. It may return a
	// partial list along with an error. Gossip calls it periodically, with a timeout of at most
	// discovery.MaxLookup.
	Seeds func(ctx context.Context) ([]string, error)
	// Remembered returns addresses where other processes ran earlier. It may be nil. Attempts to reach
	// these addresses have their own concurrency limit, so that stale ones don't crowd out the seeds.
	Remembered func() []string
	// Resolver resolves the names from Remembered and SyncWith. Nil means the system's resolver.
	Resolver discovery.Resolver

	// Advertise is the IP:port that peers send packets to. If it is empty, Self.Addr must be one.
	Advertise string

	// Lag measures scheduling lag. A CPU-starved process probes and searches for peers less often. Lag
	// may be nil.
	Lag *base.Lag

	// Rejected is called with the sender's address whenever an invalid packet or stream is dropped.
	// reason is "secret", "group" or "noise", and text describes the problem. Rejected is called
	// concurrently and must not block. It may be nil.
	Rejected func(addr, reason, text string)

	Spawner *base.Spawner
	Logger  *slog.Logger // nil: nothing is logged
}

// protocol is a *memberlist.Memberlist. It is an interface so that Gossip doesn't lead the compiler
// to memberlist's B-tree, which each importer would compile again (golang/go issue 56718).
type protocol interface {
	Join(addrs []string) (int, error)
	NumMembers() int
	Ping(node string, addr net.Addr) (time.Duration, error)
	UpdateNode(timeout time.Duration) error
	Leave(timeout time.Duration) error
	Shutdown() error
}

// Gossip runs the gossip protocol for one process. Its methods are safe for concurrent use. Only
// Leave, Close and SyncWith block.
type Gossip struct {
	cfg  Config
	log  *slog.Logger
	node string // this process's name in memberlist
	ml   protocol
	tr   *transport

	members table
	seeds   seedTable
	idle    idleSleep

	mlLog *logWriter // receives memberlist's log output

	// lookUpSeeds owns these two fields.
	slowLookups bool // true if the next seed lookup gets the long timeout
	lookupLog   lookupLog

	changed          chan struct{} // cap 1: signals that Members may have changed
	update           chan struct{} // cap 1: signals that this process's metadata changed
	recheck          chan struct{} // cap 1: reevaluate whether peers are missing
	rediscover       chan struct{} // cap 1: Rediscover was called
	abandonedCluster chan struct{} // cap 1: this process abandoned a formed cluster
	share            chan struct{} // cap 1: the member list changed; wakes shareChanges

	ctx    context.Context // cancelled by Close
	cancel context.CancelFunc
	wg     base.WaitGroup // counts all background goroutines

	// mlMu serializes calls to memberlist's UpdateNode, Leave and Shutdown. It also guards the two
	// flags below.
	mlMu   chanMutex
	left   bool
	closed bool
}

// Start starts gossiping and searching for peers. It doesn't block.
func Start(cfg Config) (*Gossip, error) {
	if err := cfg.Self.check(); err != nil {
		return nil, err
	}
	bound := cfg.PacketStreams.Local
	if cfg.Packets != nil {
		bound = cfg.Packets.LocalAddr()
	}
	carriesPackets := cfg.Packets != nil || cfg.PacketStreams.Dial != nil && cfg.PacketStreams.Accept != nil
	if !carriesPackets || cfg.Dial == nil || cfg.Accept == nil {
		return nil, errors.New("gossip: Dial, Accept, and Packets or PacketStreams must be set")
	}
	if cfg.Group == "" || len(cfg.Group) > wire.MaxGroup {
		return nil, fmt.Errorf("gossip: group of %d bytes, it must have 1 to %d", len(cfg.Group), wire.MaxGroup)
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	f, err := filter.New(cfg.Group, cfg.Self.Instance, cfg.Keys)
	if err != nil {
		return nil, err
	}
	advertise, err := advertised(cfg)
	if err != nil {
		return nil, err
	}
	g := &Gossip{
		cfg: cfg, log: cfg.Logger, node: cfg.Self.Instance.String(),
		changed: make(chan struct{}, 1), update: make(chan struct{}, 1), recheck: make(chan struct{}, 1), rediscover: make(chan struct{}, 1),
		share: make(chan struct{}, 1), abandonedCluster: make(chan struct{}, 1),
		mlMu: make(chanMutex, 1), idle: idleSleep{wake: make(chan struct{}, 1)},
		lookupLog: lookupLog{to: cfg.Logger},
	}
	g.members.init(cfg.Self, cfg.Logger)
	g.members.stored = cfg.Stored
	g.seeds.init(advertise, bound)
	g.ctx, g.cancel = context.WithCancel(context.Background())
	g.tr = newTransport(cfg, f, advertise, &g.members, cfg.Logger)
	g.ml, err = memberlist.Create(g.settings())
	if err != nil {
		g.cancel()
		_ = g.tr.Shutdown()
		return nil, fmt.Errorf("gossip: %w", err)
	}
	// These goroutines all exit when g.ctx is cancelled.
	g.cfg.Spawner.GoIn(&g.wg, g.updater)
	g.cfg.Spawner.GoIn(&g.wg, g.joiner)
	g.cfg.Spawner.GoIn(&g.wg, g.shareChanges)
	g.cfg.Spawner.GoIn(&g.wg, g.syncWithVoter)
	return g, nil
}

// Failure detection timing. A stopped process is marked Failed after about six seconds in a small
// cluster, and after about twelve in a cluster of a thousand.
const (
	probeInterval  = base.RefreshInterval
	probeTimeout   = probeInterval / 4
	gossipInterval = 100 * time.Millisecond // half memberlist's default, to spread changes faster
	streamTimeout  = base.CallTimeout
	lookupTimeout  = base.CallTimeout

	// exchangeInterval is the interval between memberlist's periodic list exchanges (push/pull). It is
	// half of memberlist's default, because these exchanges are the only way for changes to spread
	// when UDP is blocked.
	exchangeInterval = 15 * time.Second

	// updateDelay is the wait after each metadata broadcast, which coalesces a burst of changes into
	// one. It adds little latency, because memberlist only sends once per gossipInterval anyway.
	updateDelay = gossipInterval / 10

	awarenessMax = 4 // maximum factor by which memberlist stretches probeInterval on a slow node
)

func (g *Gossip) settings() *memberlist.Config {
	c := memberlist.DefaultLANConfig()
	c.Name = g.node // unique per instance, so a restarted process is a new node
	c.Transport = g.tr
	c.Label = g.tr.filter.Label()
	c.TCPTimeout = streamTimeout
	c.ProbeInterval, c.ProbeTimeout = probeInterval, probeTimeout
	c.AwarenessMaxMultiplier = awarenessMax
	c.SuspicionMaxTimeoutMult = 3 // caps an unconfirmed suspicion at 12 s in a small cluster
	c.GossipInterval = gossipInterval
	c.PushPullInterval = exchangeInterval
	// With the default of 0, memberlist would never let a dead node return at a new address.
	c.DeadNodeReclaimTime = probeInterval
	// Our messages are small, and package filter rejects compressed ones.
	c.EnableCompression = false
	c.UDPBufferSize -= g.tr.filter.PacketOverhead()
	overhead := 2 + 2 + len(c.Label) // compound message header plus label header
	g.idle.emptyPacket = c.UDPBufferSize - overhead
	c.Delegate = g
	c.Events = g
	c.Alive = g
	c.Merge = g
	c.Ping = g
	// memberlist calls this hook exactly when a direct probe fails, so we use it to record the miss.
	c.DisableTcpPingsForNode = func(node string) bool {
		defer g.cfg.Spawner.Catch(nil)
		g.members.missed(node)
		g.idle.markActive()
		return false
	}
	g.mlLog = &logWriter{spawner: g.cfg.Spawner, to: g.log}
	c.Logger = log.New(g.mlLog, "", 0)
	return c
}

// Members returns the known processes, including this one, sorted by name and instance. Dead
// processes stay listed for a few minutes. The slice is shared between callers, so don't modify it
// or filter it in place.
func (g *Gossip) Members() []Member { return g.members.list() }

// ForeignMembers returns the processes in this group that belong to another formed cluster and were
// seen in the last five minutes.
func (g *Gossip) ForeignMembers() []Member { return g.members.listForeign() }

// ForeignMembersSinceOpening is like ForeignMembers, but returns only the processes that were seen
// after this process's cluster formed. The others may have died along with an earlier cluster, so
// they are worth probing but shouldn't be reported.
func (g *Gossip) ForeignMembersSinceOpening() []Member { return g.members.listForeignSinceOpening() }

// ConfirmForeign tells g that m, one of ForeignMembers, has responded to a probe as a member of its
// cluster. If that cluster has coexisted with ours for a while, ConfirmForeign logs an error.
//
// Gossip alone is no reason for that alarm, because it is secondhand. For example, a process that
// was paused during a takeover still passes on the dead voters as live members of the old cluster.
func (g *Gossip) ConfirmForeign(m Member) { g.members.warnOfForeign(m.Meta) }

// Changed returns a channel that receives a value when Members may have changed. On a voter or
// standby in a large cluster (see largeClusterSize), changes to clients don't trigger it.
func (g *Gossip) Changed() <-chan struct{} { return g.changed }

// Rediscover starts the next search for peers early, even if enough peers are listed. Call it when
// a needed process is missing. Repeated calls back off.
func (g *Gossip) Rediscover() { base.Wake(g.rediscover) }

// Update changes this process's metadata. It doesn't block, and a burst of updates is coalesced
// into one broadcast.
func (g *Gossip) Update(m Meta) {
	was := g.members.selfMeta()
	if g.members.setSelf(m) {
		if was.Open && !m.Open {
			base.Wake(g.abandonedCluster)
		}
		base.Wake(g.update)
		base.Wake(g.recheck)
		base.Wake(g.changed)
	}
}

// updater broadcasts each metadata change immediately, and then rebroadcasts it a few times.
// memberlist itself sends a change four times within a few hundred milliseconds. Without the
// rebroadcasts, a peer that missed all four would have to wait one or two exchangeIntervals for the
// next full exchange.
func (g *Gossip) updater() {
	again := time.NewTimer(base.Idle)
	defer again.Stop()
	// repeats is the index in rebroadcastDelays of the next delay to use. It equals
	// len(rebroadcastDelays) when no rebroadcast is pending.
	repeats := len(rebroadcastDelays)
	cluster := g.cfg.Self.Cluster
	told := g.cfg.Self
	// Peers may also miss the announcement that memberlist sends when this process starts, so in a
	// small cluster we rebroadcast that too.
	joined := time.After(rebroadcastDelays[0])
	for {
		select {
		case <-joined:
			if g.members.firstRebroadcast() > 0 {
				continue
			}
		case <-g.update:
			repeats = g.members.firstRebroadcast()
			joined = nil
		case <-again.C:
			repeats++
		case <-g.ctx.Done():
			return
		}
		self := g.members.selfMeta()
		g.mlMu.lock()
		if !g.left && !g.closed { // UpdateNode panics once memberlist has removed its own node
			// UpdateNode blocks until memberlist has finished retransmitting the update. We don't need to
			// wait for that, so pass the shortest possible timeout.
			_ = g.ml.UpdateNode(time.Nanosecond)
			g.idle.markActive()
		}
		g.mlMu.unlock()
		switch hasJoined := self.Open && !told.Open; {
		case hasJoined && g.Size() < largeClusterSize:
			// This process just joined a formed cluster. memberlist has queued a broadcast for every member
			// it discovered, and sends the longest ones first. Send the leader enough pings to carry the
			// whole queue, so that our own metadata is included.
			g.notifyLeader(1 + len(g.Members())/broadcastsPerPing)
		case self != told, repeats == 1:
			g.notifyLeader(1)
		}
		told = self
		hasGivenUpCluster := self.Cluster.IsZero() && !cluster.IsZero()
		if hasGivenUpCluster {
			g.syncWithFounders()
		}
		cluster = self.Cluster
		if repeats < len(rebroadcastDelays) {
			again.Reset(rebroadcastDelays[repeats])
		}
		select {
		case <-time.After(updateDelay):
		case <-g.ctx.Done():
			return
		}
	}
}

// broadcastsPerPing is roughly how many member announcements fit in one packet.
const broadcastsPerPing = 6

// notifyLeader pings the leader directly, so that memberlist piggybacks its queued broadcasts on
// the pings. The leader doesn't consider a new process ready until it has seen the process's
// metadata, and ordinary gossip would take several rounds to deliver it.
func (g *Gossip) notifyLeader(pings int) {
	node, addr, ok := g.members.leader()
	if !ok {
		return
	}
	for range pings {
		// The goroutine exits within probeTimeout. If the ping is lost, ordinary gossip still delivers
		// the update.
		g.cfg.Spawner.Go(func() { _, _ = g.ml.Ping(node, net.UDPAddrFromAddrPort(addr)) })
	}
}

// rebroadcastDelays are the delays before each rebroadcast of a metadata change. A large cluster
// uses only the last delay, for two reasons. First, every process there forwards a change at least
// eight times, so only an unreachable process misses every copy. Second, when many processes join
// simultaneously, their rebroadcasts would fill every packet.
var rebroadcastDelays = [...]time.Duration{4 * gossipInterval, 10 * gossipInterval, 30 * gossipInterval}

// Close stops gossip immediately and waits for its goroutines to exit. Unless Leave was called
// first, peers only find out when their probes fail.
func (g *Gossip) Close() error {
	g.cancel()
	err := g.shutdown()
	g.wg.Wait() // don't hold mlMu here: the updater goroutine may need it to exit
	return err
}

func (g *Gossip) shutdown() error {
	g.mlMu.lock() // may wait for Leave, which has a timeout
	defer g.mlMu.unlock()
	if g.closed {
		return nil
	}
	g.closed = true
	g.members.close()
	return g.ml.Shutdown()
}

// chanMutex is a mutex that may be held while waiting for a timer. A sync.Mutex would hang tests,
// because virtual time doesn't advance while a goroutine is blocked on one.
type chanMutex chan struct{} // a channel with capacity 1

func (t chanMutex) lock()   { t <- struct{}{} }
func (t chanMutex) unlock() { <-t }

// isLagging reports whether scheduling delays are so long that a probe would time out before this
// process could read the reply.
func (cfg *Config) isLagging() bool {
	const hops = 8 // message hops in a probe over a stream, each delayed by the lag
	return cfg.Lag.Extension(hops) > probeTimeout
}
