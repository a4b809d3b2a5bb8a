package peers

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/transport/mux"
	"github.com/godistlock/distlock/internal/transport/rpc"
	"github.com/godistlock/distlock/internal/wire"
)

// A partial network fault can cut a process off from the leader while both still reach other
// members. No election repairs that, and the process would lose its locks. So a dial that fails or
// is slow is raced against dials through other members, the relays. A server that is only busy gets
// no such dials, because they would add to its load.

const (
	// relayAfter is how long Reach waits for a dial before it also tries the next relay. In a large
	// cluster it waits longer; see Peers.askInterval.
	relayAfter = 4 * base.RoundTrip
	// knownRelayAfter applies if the server was reached through a relay before. It is long enough for
	// the direct route to win once that works again.
	knownRelayAfter = 20 * time.Millisecond

	// goneRelayAfter applies if the server is proven gone from its address. It is longer, because all
	// processes get that result when their leader dies.
	goneRelayAfter = base.ProbeTimeout

	maxRelayTries = 3 // relays that Reach tries for one server
	// maxRelayRoutes bounds the remembered relay routes; few exist at a time.
	maxRelayRoutes = 256

	// relayRouteTTL is how long a relay route is remembered. A network fault often lasts that long.
	relayRouteTTL = time.Minute

	// A relayed connection tries the direct route every directRetry. The pause doubles each time that
	// the direct route is found and soon lost again.
	directRetry    = 4 * time.Second // no hurry, because the relay works meanwhile
	maxDirectRetry = relayRouteTTL
	directTimeout  = 300 * time.Millisecond // bounds one dial; a slower route is not worth the change
)

// ErrNoAddress means that neither gossip nor the address book knows a server.
var ErrNoAddress = errors.New("no address known")

// relayRoute records that a server was reached through a relay.
type relayRoute struct {
	via    wire.UUID     // the relay; zero if the server has been reached directly since
	at     time.Time     // when via was last set
	healed time.Time     // when the direct route last came back; zero if it never did
	pause  time.Duration // between direct dials; at least directRetry applies
}

// route is a connection to a server, or the error of the attempt to connect.
type route struct {
	stream net.Conn  // set for a direct route
	conn   *rpc.Conn // set for a relayed route
	late   *lateHandler
	via    wire.UUID // the relay
	err    error
}

// Reach opens a connection for calls to a server of the cluster. It also returns the relay, which
// is zero for a direct connection.
//
// Reach dials the server. If that fails or has no answer after relayAfter, it asks other members
// to relay. The first route that works wins. A relay always dials directly, so a route has at most
// one relay.
func (ps *Peers) Reach(ctx context.Context, server wire.UUID, h rpc.Handler) (*rpc.Conn, wire.UUID, error) {
	return ps.reach(ctx, server, h, goneRelayAfter)
}

// reach is Reach, but asks a relay for a server that is gone only after goneAfter.
func (ps *Peers) reach(ctx context.Context, server wire.UUID, h rpc.Handler, goneAfter time.Duration) (*rpc.Conn, wire.UUID, error) {
	ctx, cancel := context.WithCancel(ctx)
	routes := make(chan route, 1+maxRelayTries)
	pending := 0
	try := func(open func() route) {
		started := ps.host.Go(func() { // ends with ctx
			opened := route{err: base.ErrPanic} // if open panics
			defer func() { routes <- opened }()
			opened = open()
		})
		if started {
			pending++
		}
	}
	defer func() {
		cancel()
		ps.closeLateRoutes(routes, pending)
	}()
	// If the server's machine has accepted the connection, the server is only busy, and a relay would
	// not help.
	direct := attemptOf(ctx)
	try(func() route { return ps.dialServer(withAttempt(ctx, direct), server) })
	relays, known := ps.relaysTo(server)
	began := time.Now()
	pause := relayAfter + ps.askInterval()
	after := pause
	if known {
		after = knownRelayAfter
	}
	next := time.NewTimer(after)
	defer next.Stop()
	failed := net.ErrClosed // the error of the direct route
	for pending > 0 || len(relays) > 0 && ctx.Err() == nil {
		var done <-chan struct{}
		if pending == 0 { // pending dials end with ctx too, and have better errors
			done = ctx.Done()
		}
		select {
		case x := <-routes:
			pending--
			switch {
			case x.err == nil:
				ps.noteRoute(server, x.via)
				return x.use(h, ps.cfg.Spawner), x.via, nil
			case x.via.IsZero():
				failed = x.err
				wasAccepted := direct.accepted.Swap(false)
				isBusy := wasAccepted && errors.Is(x.err, os.ErrDeadlineExceeded)
				if isBusy || !relayHelps(x.err) {
					relays = nil
				}
				if provesGone(x.err) {
					ps.host.CampaignEarly(server)
					if !known {
						direct.gone.Store(true)
						base.Wake(direct.onGone)
						next.Reset(goneAfter - time.Since(began))
						continue
					}
				}
			case isGone(x.err): // the relay confirms that the server is gone
				relays = nil
			default:
				ps.logger.Debug("relay failed", "server", server, "via", x.via, "error", x.err)
			}
			if pending == 0 { // otherwise the pending dial gets its full time
				next.Reset(0)
			}
		case <-next.C:
			// The server in whose queue this process waits will say whether this one still leads.
			awaitsTurn := direct.gone.Load() && !direct.named.Load() && time.Since(began) < ps.QueueDelay()
			if len(relays) > 0 && !direct.accepted.Load() && !awaitsTurn {
				via := relays[0]
				relays = relays[1:]
				try(func() route { return ps.dialRelay(ctx, via, server) })
			}
			next.Reset(pause)
		case <-done:
		}
	}
	return nil, wire.UUID{}, failed
}

// use returns the connection of a working route, with h as its handler.
func (w route) use(h rpc.Handler, spawner *base.Spawner) *rpc.Conn {
	if w.conn == nil {
		return rpc.New(w.stream, h, spawner)
	}
	w.late.setHandler(w.conn, h)
	return w.conn
}

// closeLateRoutes closes the routes of the dials that are still pending.
func (ps *Peers) closeLateRoutes(routes <-chan route, late int) {
	collect := func() {
		for range late {
			switch w := <-routes; {
			case w.conn != nil:
				w.conn.Close()
			case w.stream != nil:
				w.stream.Close()
			}
		}
	}
	if late == 0 {
		return
	}
	if !ps.host.Go(collect) { // ends with the pending dials
		collect()
	}
}

// dialServer dials server directly.
func (ps *Peers) dialServer(ctx context.Context, server wire.UUID) route {
	addr, ok := ps.AddrOf(server)
	if !ok {
		return route{err: fmt.Errorf("%w of server %s", ErrNoAddress, server)}
	}
	stream, _, err := ps.Dial(ctx, addr, wire.KindCall, server)
	if isFull(err) && server == ps.host.LeaderFacts().RaftLeader {
		// The kernel may close the listener of a killed process last, and then resets the dial. Only a
		// refused dial starts the election early, so a follower dials again at once.
		stream, _, err = ps.Dial(ctx, addr, wire.KindCall, server)
	}
	if isAnotherServer(err) {
		ps.Gossip.NoteDisplaced(server, addr)
	}
	return route{stream: stream, err: err}
}

// dialRelay connects to server through the relay via.
func (ps *Peers) dialRelay(ctx context.Context, via, server wire.UUID) route {
	first := ps.dialServer(withAttempt(ctx, &attempt{}), via) // not the direct connection
	if first.err != nil {
		return route{via: via, err: first.err}
	}
	w := route{via: via, late: &lateHandler{}}
	w.conn = rpc.New(first.stream, w.late, ps.cfg.Spawner)
	if _, err := w.conn.Call(ctx, wire.CallRelay, wire.EncodeUUID(server)); err != nil {
		w.conn.Close()
		return route{via: via, err: err}
	}
	return w
}

// relayHelps reports whether a relay may reach a server after a direct dial has failed with err.
func relayHelps(err error) bool {
	var refused *mux.RefusedError
	if errors.As(err, &refused) { // if the server has moved, a relay may know its new address
		return refused.Welcome.Refusal == wire.RefusedTarget
	}
	// An overloaded server has no time for relayed connections either.
	return !errors.Is(err, net.ErrClosed) && !isFull(err)
}

// isFull reports whether the server is up but has too many pending handshakes. It then refuses, or
// closes the connection without replying.
func isFull(err error) bool {
	var refused *mux.RefusedError
	return mux.ClosedByPeer(err) || errors.As(err, &refused) && refused.Welcome.Refusal == wire.RefusedBusy
}

// isGone reports whether a relay has found that the server is gone.
func isGone(err error) bool {
	var remote *rpc.RemoteError
	return errors.As(err, &remote) && remote.Code == wire.CallErrServerGone
}

// relaysTo returns the relays to try for server: first the relay that last worked, then voters,
// then other members. known reports whether a relay was recently needed.
func (ps *Peers) relaysTo(server wire.UUID) (via []wire.UUID, known bool) {
	cluster := ps.host.ClusterID()
	self := ps.host.ServerID()
	if cluster.IsZero() || server == self {
		return nil, false
	}
	ps.mu.Lock()
	last, ok := ps.relayRoutes[server]
	ps.mu.Unlock()
	if ok && time.Since(last.at) < relayRouteTTL {
		known = !last.via.IsZero()
	}
	var voters, others []wire.UUID
	for _, m := range ps.Gossip.Members() {
		isThirdMember := m.Cluster == cluster && m.Server != self && m.Server != server
		goes := m.Leaving || m.State == gossip.Failed || m.State == gossip.Left
		switch {
		case !isThirdMember || goes:
		case known && m.Server == last.via:
			via = append(via, m.Server)
		case m.Voter:
			voters = append(voters, m.Server)
		default:
			others = append(others, m.Server)
		}
	}
	for _, some := range [][]wire.UUID{voters, others} {
		rand.Shuffle(len(some), func(i, j int) { some[i], some[j] = some[j], some[i] })
		via = append(via, some...)
	}
	return via[:min(len(via), maxRelayTries)], known
}

// noteRoute records the relay through which server was reached; via is zero for a direct route.
func (ps *Peers) noteRoute(server, via wire.UUID) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	d, ok := ps.relayRoutes[server]
	now := time.Now()
	isNewRelay := !ok && !via.IsZero()
	if isNewRelay && !ps.tryMakeRoomLocked(now) {
		return
	}
	switch {
	case via.IsZero() && (!ok || d.via.IsZero()):
		return
	case via.IsZero():
		d.healed = now
	case d.via.IsZero() && ok:
		d.pause = 2 * max(d.pause, directRetry)
		if now.Sub(d.healed) >= maxDirectRetry {
			d.pause = 0
		}
	}
	d.via, d.at = via, now
	ps.relayRoutes[server] = d
}

// tryMakeRoomLocked reports whether another route fits. It drops expired routes if necessary.
func (ps *Peers) tryMakeRoomLocked(now time.Time) bool {
	if len(ps.relayRoutes) < maxRelayRoutes {
		return true
	}
	for s, d := range ps.relayRoutes {
		if now.Sub(d.at) >= relayRouteTTL {
			delete(ps.relayRoutes, s)
		}
	}
	return len(ps.relayRoutes) < maxRelayRoutes
}

// SeekDirect blocks until server can be dialed directly, and then calls found. It returns early if
// done is closed or the node stops. found should replace the relayed connection. That loses
// nothing, because requests are resent with the same numbers.
func (ps *Peers) SeekDirect(server wire.UUID, done <-chan struct{}, found func()) {
	for {
		t := time.NewTimer(ps.directPause(server))
		select {
		case <-t.C:
		case <-done:
		case <-ps.ctx.Done():
		}
		t.Stop()
		select {
		case <-done:
			return
		case <-ps.ctx.Done():
			return
		default:
		}
		ctx, cancel := context.WithTimeout(ps.ctx, directTimeout)
		w := ps.dialServer(ctx, server)
		cancel()
		if w.err == nil {
			w.stream.Close()
			ps.noteRoute(server, wire.UUID{})
			found()
			return
		}
	}
}

// directPause returns how long to wait before the next direct dial.
func (ps *Peers) directPause(server wire.UUID) time.Duration {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	pause := min(max(directRetry, ps.relayRoutes[server].pause), maxDirectRetry)
	return pause - base.Jitter(pause/4)
}

// provesGone reports whether the dialed machine itself answered that the server is not there: the
// port is closed, or another server uses it.
func provesGone(err error) bool {
	return mux.NothingListens(err) || isAnotherServer(err)
}

// isAnotherServer reports whether a dial has reached another server than the wanted one.
func isAnotherServer(err error) bool {
	var refused *mux.RefusedError
	return errors.As(err, &refused) && refused.Welcome.Refusal == wire.RefusedTarget
}
