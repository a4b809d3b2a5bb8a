package gossip

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/sim/simnet"
	"github.com/godistlock/distlock/internal/sim/virtualtime"
	"github.com/godistlock/distlock/internal/wire"
)

// host is one process's sockets: TCP and UDP on one port.
type host struct {
	tcp     net.Listener
	udp     net.PacketConn
	addr    string
	dial    func(context.Context, string) (net.Conn, error)
	streams chan net.Conn
	done    chan struct{}
}

// loopbackHost opens real sockets.
func loopbackHost(t *testing.T) *host {
	t.Helper()
	for range 20 { // the port that TCP got may be taken for UDP
		tcp, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		udp, err := net.ListenPacket("udp", tcp.Addr().String())
		if err != nil {
			_ = tcp.Close()
			continue
		}
		return serveHost(tcp, udp, dialTCP)
	}
	t.Fatal("no port is free for both TCP and UDP")
	return nil
}

// lan is a network in virtual time.
type lan struct {
	t     *testing.T
	net   *simnet.Net
	hosts int
}

func onLAN(t *testing.T, f func(t *testing.T, l *lan)) {
	t.Helper()
	virtualtime.Test(t, func(t *testing.T) { f(t, &lan{t: t, net: simnet.New(1)}) })
}

// newHost opens the sockets of a process on a new machine.
func (l *lan) newHost() *host {
	l.hosts++
	return l.listen(at(l.hosts).String())
}

func (l *lan) listen(addr string) *host {
	l.t.Helper()
	machine := l.net.Host(netip.MustParseAddrPort(addr).Addr().String())
	tcp, udp, err := machine.Listen(addr)
	if err != nil {
		l.t.Fatal(err)
	}
	return serveHost(tcp, udp, machine.Dial)
}

func serveHost(tcp net.Listener, udp net.PacketConn, dial func(context.Context, string) (net.Conn, error)) *host {
	h := &host{tcp: tcp, udp: udp, addr: tcp.Addr().String(), dial: dial, streams: make(chan net.Conn), done: make(chan struct{})}
	go func() { // ends with the listener
		for {
			c, err := tcp.Accept()
			if err != nil {
				return
			}
			select {
			case h.streams <- c:
			case <-h.done:
				_ = c.Close()
			}
		}
	}()
	return h
}

func (h *host) close() {
	close(h.done)
	_ = h.tcp.Close()
	_ = h.udp.Close()
}

func (h *host) accept(ctx context.Context) (net.Conn, error) {
	select {
	case c := <-h.streams:
		return c, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func dialTCP(ctx context.Context, addr string) (net.Conn, error) {
	var d net.Dialer
	return d.DialContext(ctx, "tcp", addr)
}

// config returns the Config of a process with the given host, name and seeds.
func config(h *host, name string, seeds ...string) Config {
	return Config{
		Self:    Meta{Instance: wire.NewUUID(), Server: wire.NewUUID(), Name: name, Addr: h.addr, MayVote: true},
		Group:   "test",
		Packets: h.udp, Dial: h.dial, Accept: h.accept,
		Seeds:  func(context.Context) ([]string, error) { return seeds, nil },
		Logger: testLogger(),
	}
}

func testLogger() *slog.Logger {
	if os.Getenv("GOSSIP_LOG") == "" {
		return nil
	}
	return slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelDebug}))
}

func start(t *testing.T, cfg Config) *Gossip {
	t.Helper()
	g, err := Start(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = g.Close() })
	return g
}

// see formats g's members as "name state, ...".
func see(g *Gossip) string {
	var b strings.Builder
	for _, m := range g.Members() {
		fmt.Fprintf(&b, "%s %s, ", m.Name, m.State)
	}
	return strings.TrimSuffix(b.String(), ", ")
}

// until waits at most a minute until ok returns true. It also polls, because Changed merges
// notifications and does not report Suspect.
func until(t *testing.T, g *Gossip, what string, ok func() bool) {
	t.Helper()
	limit := time.After(time.Minute)
	look := time.NewTicker(20 * time.Millisecond)
	defer look.Stop()
	for !ok() {
		select {
		case <-g.Changed():
		case <-look.C:
		case <-limit:
			t.Fatalf("%s: not within a minute; members: %s", what, see(g))
		}
	}
}

func untilSees(t *testing.T, g *Gossip, want string) {
	t.Helper()
	until(t, g, want, func() bool { return see(g) == want })
}

func TestThreeProcessesFindEachOtherAtOnce(t *testing.T) {
	hosts := []*host{loopbackHost(t), loopbackHost(t), loopbackHost(t)}
	seeds := []string{hosts[0].addr, hosts[1].addr, hosts[2].addr}
	began := time.Now()
	var all []*Gossip
	for i, h := range hosts {
		t.Cleanup(h.close)
		cfg := config(h, fmt.Sprint("p", i), seeds...)
		cfg.Self.Expect = 3
		all = append(all, start(t, cfg))
	}
	for _, g := range all {
		untilSees(t, g, "p0 alive, p1 alive, p2 alive")
	}
	t.Logf("everybody saw everybody after %s", time.Since(began)) // TestVirtualConvergence bounds it
}
