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

	// Stored is the server ID that this process may adopt while Self has none. Another process with
	// this ID is always listed.
	Stored wire.UUID

	// Keys encrypt all packets and streams. There are at most eight, of KeySize bytes each. The first
	// key encrypts, and every key decrypts. Input that no key decrypts is dropped. If Keys is nil,
	// nothing is encrypted, and encrypted input is dropped.
	Keys [][]byte

	// Packets is the UDP socket. If Start succeeds, Gossip owns and closes it. If Packets is nil,
	// PacketStreams carries the packets.
	Packets       net.PacketConn
	PacketStreams PacketStreams
	// Dial opens a gossip stream to an IP:port. It must return when ctx ends.
	Dial func(ctx context.Context, addr string) (net.Conn, error)
	// Accept returns the next incoming gossip stream. It returns an error when no more streams will
	// arrive or ctx has ended.
	Accept func(ctx context.Context) (net.Conn, error)

	// Seeds returns the IP:port addresses where other processes may run. It may return a partial
	// list together with an error. Gossip calls it periodically, with a ctx that ends after
	// discovery.MaxLookup at the latest.
	Seeds func(ctx context.Context) ([]string, error)
	// Remembered returns addresses where other processes ran earlier. It may be nil. These addresses
	// have their own limit of concurrent attempts, so stale ones never delay a seed.
	Remembered func() []string
	// Resolver resolves the names from Remembered. Nil means the system's resolver.
	Resolver discovery.Resolver

	// Advertise is the IP:port that peers send packets to. If it is empty, Start resolves Self.Addr.
	Advertise string

	// Lag makes a process that lacks processor time probe and search less. It may be nil.
	Lag *base.Lag

	// Rejected receives the sender of each packet or stream that was dropped through the sender's
	// fault. reason is secret, group or noise, and text describes the problem. Rejected is called
	// concurrently and must not block. It may be nil.
	Rejected func(addr, reason, text string)

	Spawner *base.Spawner
	Logger  *slog.Logger // nil: nothing is logged
}

// Gossip runs the gossip protocol for one process. Its methods are safe for concurrent use. Only
// Leave, Close and SyncWith block.
type Gossip struct {
	cfg  Config
	log  *slog.Logger
	node string // this process's name in memberlist
	ml   *memberlist.Memberlist
	tr   *transport

	members table
	seeds   seedTable
	idle    idleSleep

	mlLog *logWriter // receives the log of memberlist

	slowLookups bool // used only by lookUpSeeds

	changed       chan struct{} // cap 1
	update        chan struct{} // cap 1: Self has changed
	recheck       chan struct{} // cap 1: the need to search for peers may have changed
	rediscover    chan struct{} // cap 1: Rediscover was called
	gaveUpCluster chan struct{} // cap 1: this process has given up an open cluster
	share         chan struct{} // cap 1: Members has changed; see shareChanges

	ctx    context.Context // ends with Close
	cancel context.CancelFunc
	wg     base.WaitGroup // counts all background goroutines

	mlMu   chanMutex // serializes memberlist's UpdateNode, Leave and Shutdown; guards left, closed
	left   bool
	closed bool
}

// Start starts gossip and the search for peers. It blocks only to resolve Self.Addr, for at most
// lookupTimeout.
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
		share: make(chan struct{}, 1), gaveUpCluster: make(chan struct{}, 1),
		mlMu: make(chanMutex, 1), idle: idleSleep{wake: make(chan struct{}, 1)},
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
	g.cfg.Spawner.GoIn(&g.wg, g.updater)       // ends with ctx
	g.cfg.Spawner.GoIn(&g.wg, g.joiner)        // ends with ctx
	g.cfg.Spawner.GoIn(&g.wg, g.shareChanges)  // ends with ctx
	g.cfg.Spawner.GoIn(&g.wg, g.syncWithVoter) // ends with ctx
	return g, nil
}

// Timing of failure detection. A stopped process becomes Failed after about six seconds in a
// small cluster, and after twelve among a thousand processes.
const (
	probeInterval  = base.RefreshInterval
	probeTimeout   = probeInterval / 4
	gossipInterval = 100 * time.Millisecond // half of memberlist's default, for faster news
	streamTimeout  = base.CallTimeout
	lookupTimeout  = base.CallTimeout
	maxLeave       = base.TaskTimeout

	// exchangeInterval is the pause between memberlist's own exchanges of lists. It is half of
	// memberlist's default, because only these exchanges spread a change where UDP is blocked.
	exchangeInterval = 15 * time.Second

	// updatePause follows each broadcast of the metadata, so that a burst of changes is sent as one.
	// The pause delays little, because memberlist sends only once in each gossipInterval.
	updatePause = gossipInterval / 10

	awarenessMax = 4 // the largest factor by which a slow memberlist extends probeInterval
)

func (g *Gossip) settings() *memberlist.Config {
	c := memberlist.DefaultLANConfig()
	c.Name = g.node // unique per instance, so a restarted process is a new node
	c.Transport = g.tr
	c.Label = g.tr.filter.Label()
	c.TCPTimeout = streamTimeout
	c.ProbeInterval, c.ProbeTimeout = probeInterval, probeTimeout
	c.AwarenessMaxMultiplier = awarenessMax
	c.SuspicionMaxTimeoutMult = 3 // without confirmations, a small cluster waits 12 s
	c.GossipInterval = gossipInterval
	c.PushPullInterval = exchangeInterval
	c.DeadNodeReclaimTime = probeInterval // 0 would reject a known node at a new address
	c.EnableCompression = false           // states are small; the filter rejects compression
	c.UDPBufferSize -= g.tr.filter.PacketOverhead()
	overhead := 2 + 2 + len(c.Label) // the headers of a compound message and of the label
	g.idle.emptyPacket = c.UDPBufferSize - overhead
	c.Delegate = g
	c.Events = g
	c.Alive = g
	c.Merge = g
	c.Ping = g
	c.DisableTcpPingsForNode = func(node string) bool { // called exactly when a direct probe fails
		defer g.cfg.Spawner.Catch(nil)
		g.members.missed(node)
		g.idle.noteActivity()
		return false
	}
	g.mlLog = &logWriter{spawner: g.cfg.Spawner, to: g.log}
	c.Logger = log.New(g.mlLog, "", 0)
	return c
}

// Members returns the known processes, including this one, sorted by name and instance. Dead
// processes stay listed for some minutes. All callers share the slice, so none may modify it, or
// filter it in place.
func (g *Gossip) Members() []Member { return g.members.list() }

// ForeignMembers returns the processes of this group that belong to another open cluster, and were
// seen in the last five minutes.
func (g *Gossip) ForeignMembers() []Member { return g.members.listForeign() }

// ForeignMembersSinceOpening returns the foreign members that were seen after this process's
// cluster had opened. The others may have died with an earlier cluster, so they are worth a probe,
// but no report.
func (g *Gossip) ForeignMembersSinceOpening() []Member { return g.members.listForeignSinceOpening() }

// Changed returns a channel that receives a value when Members may have changed. In a voter or
// standby that lists many processes (see crowd), it does not report the changes of clients.
func (g *Gossip) Changed() <-chan struct{} { return g.changed }

// Rediscover starts the next search for peers early, even if enough peers are listed. Call it when
// a needed process is missing. Repeated calls back off.
func (g *Gossip) Rediscover() { base.Wake(g.rediscover) }

// Update changes the metadata of this process. It does not block. A burst of updates is sent as
// one.
func (g *Gossip) Update(m Meta) {
	was := g.members.selfMeta()
	if g.members.setSelf(m) {
		if was.Open && !m.Open {
			base.Wake(g.gaveUpCluster)
		}
		base.Wake(g.update)
		base.Wake(g.recheck)
		base.Wake(g.changed)
	}
}

// updater broadcasts each change of the metadata at once, and repeats it a few times. memberlist
// sends a change four times within a few hundred milliseconds. Without the repetitions, a peer that
// misses all four would wait one or two exchangeIntervals for the next full exchange.
func (g *Gossip) updater() {
	again := time.NewTimer(base.Idle)
	defer again.Stop()
	repeats := len(repeatDelays) // how often the last change has been repeated
	cluster := g.cfg.Self.Cluster
	told := g.cfg.Self
	// Peers may miss the first announcement too, so a small cluster repeats it.
	joined := time.After(repeatDelays[0])
	for {
		select {
		case <-joined:
			if g.members.firstRepeat() > 0 {
				continue
			}
		case <-g.update:
			repeats = g.members.firstRepeat()
			joined = nil
		case <-again.C:
			repeats++
		case <-g.ctx.Done():
			return
		}
		self := g.members.selfMeta()
		g.mlMu.lock()
		if !g.left && !g.closed { // UpdateNode panics once memberlist has removed its own node
			// UpdateNode waits until the last copy is sent. That is not needed here, so the timeout is
			// minimal.
			_ = g.ml.UpdateNode(time.Nanosecond)
			g.idle.noteActivity()
		}
		g.mlMu.unlock()
		switch hasJoined := self.Open && !told.Open; {
		case hasJoined && g.Size() < crowd:
			// memberlist has queued a broadcast for each member that it has just learned of, and sends
			// the longest first.
			g.tellLeader(1 + len(g.Members())/broadcastsPerPing)
		case self != told, repeats == 1:
			g.tellLeader(1)
		}
		told = self
		hasGivenUpCluster := self.Cluster.IsZero() && !cluster.IsZero()
		if hasGivenUpCluster {
			g.syncWithFounders()
		}
		cluster = self.Cluster
		if repeats < len(repeatDelays) {
			again.Reset(repeatDelays[repeats])
		}
		select {
		case <-time.After(updatePause):
		case <-g.ctx.Done():
			return
		}
	}
}

// broadcastsPerPing is about how many announcements of members fit into one packet.
const broadcastsPerPing = 6

// tellLeader sends the queued broadcasts to the leader, which waits for them before it calls a new
// process ready. Gossip would take several rounds. memberlist adds its broadcasts to each ping.
func (g *Gossip) tellLeader(pings int) {
	node, addr, ok := g.members.leader()
	if !ok {
		return
	}
	for range pings {
		// The goroutine ends with probeTimeout. If the packet is lost, gossip brings the news.
		g.cfg.Spawner.Go(func() { _, _ = g.ml.Ping(node, net.UDPAddrFromAddrPort(addr)) })
	}
}

// repeatDelays are the pauses before each repetition of a change. A crowd uses only the last
// one. There, each process forwards a change at least eight times, so only an unreachable process
// misses all copies. Also, when many processes join at once, their repetitions would fill all
// packets.
var repeatDelays = [...]time.Duration{4 * gossipInterval, 10 * gossipInterval, 30 * gossipInterval}

// Leave announces that this process leaves, so that peers list it as Left and not as Failed. It
// takes a few hundred milliseconds, and at most timeout or maxLeave. Close must follow.
func (g *Gossip) Leave(timeout time.Duration) error {
	// Both halves of the timeout must be positive, because 0 means no limit for memberlist.
	timeout = max(2*time.Nanosecond, min(timeout, maxLeave))
	self := g.members.selfMeta()
	self.Leaving = true
	g.members.setSelf(self)
	g.mlMu.lock()
	defer g.mlMu.unlock()
	if g.left || g.closed {
		return nil
	}
	g.left = true
	// Publish Meta.Leaving first. Peers use it to distinguish Left from Failed, because memberlist
	// does not expose its own flag to them.
	_ = g.ml.UpdateNode(timeout / 2)
	if err := g.ml.Leave(timeout / 2); err != nil {
		return fmt.Errorf("gossip: %w", err)
	}
	return nil
}

// Close stops gossip at once and waits for its goroutines. Without a Leave before it, peers detect
// the stop by probing.
func (g *Gossip) Close() error {
	g.cancel()
	err := g.shutdown()
	g.wg.Wait() // without mlMu, because the updater may be waiting for it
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

// chanMutex is a lock that may be held while waiting for a timer. A sync.Mutex does not work in
// tests: virtual time stops while a goroutine waits for one.
type chanMutex chan struct{} // cap 1

func (t chanMutex) lock()   { t <- struct{}{} }
func (t chanMutex) unlock() { <-t }

// isLate reports whether this process has so much lag that it cannot read the answer to a probe in
// time.
func (cfg *Config) isLate() bool {
	const hops = 8 // of a probe over a stream
	return cfg.Lag.Extension(hops) > probeTimeout
}
