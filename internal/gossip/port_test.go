package gossip_test

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"math/big"
	"net"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/sim/simnet"
	"github.com/godistlock/distlock/internal/sim/virtualtime"
	"github.com/godistlock/distlock/internal/transport/mux"
	"github.com/godistlock/distlock/internal/wire"
)

// proc is one process: gossip over one TCP port, with packets over streams or (to compare) UDP.
type proc struct {
	*gossip.Gossip
	mux *mux.Mux
}

// network dials and secures streams. If secure is nil, streams are not encrypted.
type network struct {
	dial   func(context.Context, string) (net.Conn, error)
	secure mux.Secure
}

// begin starts a process on l. If udp is nil, packets use streams.
func begin(t *testing.T, name string, l net.Listener, udp net.PacketConn, n network, seeds []string) *proc {
	t.Helper()
	id := wire.Hello{Group: "test", Instance: wire.NewUUID(), Server: wire.NewUUID(), Name: name}
	m := mux.New(mux.Config{Listener: l, Dial: n.dial, Secure: n.secure, Self: func(wire.Kind, wire.UUID) wire.Hello { return id }})
	dialer := func(kind wire.Kind) func(context.Context, string) (net.Conn, error) {
		return func(ctx context.Context, addr string) (net.Conn, error) {
			nc, _, err := m.Dial(ctx, addr, kind, wire.UUID{})
			return nc, err
		}
	}
	acceptor := func(kind wire.Kind) func(context.Context) (net.Conn, error) {
		return func(ctx context.Context) (net.Conn, error) {
			select {
			case nc, ok := <-m.Accept(kind):
				if !ok {
					return nil, net.ErrClosed
				}
				return nc, nil
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		}
	}
	p := &proc{mux: m}
	var err error
	p.Gossip, err = gossip.Start(gossip.Config{
		Self:  gossip.Meta{Instance: id.Instance, Server: id.Server, Name: name, Addr: l.Addr().String(), MayVote: true, Expect: uint8(min(len(seeds), 3))},
		Group: "test", Packets: udp, Dial: dialer(wire.KindGossip), Accept: acceptor(wire.KindGossip),
		PacketStreams: gossip.PacketStreams{Local: l.Addr(), Dial: dialer(wire.KindPacket), Accept: acceptor(wire.KindPacket)},
		Seeds:         func(context.Context) ([]string, error) { return seeds, nil },
	})
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// end closes gossip first, and then its port, as a real process does.
func (p *proc) end() {
	_ = p.Close()
	_ = p.mux.Close()
}

func (p *proc) sees() string {
	var all []string
	for _, m := range p.Members() {
		all = append(all, fmt.Sprint(m.Name, " ", m.State))
	}
	return strings.Join(all, ", ")
}

// fleet runs processes in virtual time. Process i has the host 10.0.0.i+1 and the name pi.
type fleet struct {
	t     *testing.T
	net   *simnet.Net
	udp   bool
	seeds []string
	procs map[int]*proc
}

func inBubble(t *testing.T, n int, udp bool, f func(t *testing.T, w *fleet)) {
	virtualtime.Test(t, func(t *testing.T) {
		w := &fleet{t: t, net: simnet.New(1), udp: udp, procs: map[int]*proc{}}
		for i := range min(n, 3) {
			w.seeds = append(w.seeds, w.ip(i)+":7950")
		}
		for i := range n {
			w.start(i)
		}
		f(t, w)
		for i := range w.procs {
			w.procs[i].end()
		}
		synctest.Wait()
		if left := running(); left != "" {
			t.Errorf("still running:\n%s", left)
		}
	})
}

// running returns the stacks of the goroutines of gossip and its transports in the caller's
// synctest bubble.
func running() string {
	buf := make([]byte, 8<<20)
	stacks := strings.Split(string(buf[:runtime.Stack(buf, true)]), "\n\n")
	head, _, _ := strings.Cut(stacks[0], "\n") // the caller's stack is first
	_, bubble, _ := strings.Cut(head, "synctest bubble ")
	return strings.Join(slices.DeleteFunc(stacks[1:], func(s string) bool {
		head, _, _ := strings.Cut(s, "\n")
		return !strings.HasSuffix(head, "synctest bubble "+bubble) || strings.Contains(s, "synctest.Run(") ||
			!strings.Contains(s, "gossip.(") && !strings.Contains(s, "memberlist") && !strings.Contains(s, "mux.(")
	}), "\n\n")
}

func (w *fleet) ip(i int) string { return fmt.Sprintf("10.0.0.%d", i+1) }

func (w *fleet) start(i int) {
	w.t.Helper()
	h := w.net.Host(w.ip(i))
	l, udp, err := h.Listen(w.ip(i) + ":7950")
	if err != nil {
		w.t.Fatal(err)
	}
	if !w.udp {
		_ = udp.Close()
		udp = nil
	}
	w.procs[i] = begin(w.t, fmt.Sprintf("p%02d", i), l, udp, network{dial: h.Dial}, w.seeds)
}

// kill closes the sockets of process i, so that it notifies nobody. It also ends the process, which
// could otherwise dial again and refute the suspicion.
func (w *fleet) kill(i int) {
	w.net.CloseHost(w.ip(i))
	w.procs[i].end()
	delete(w.procs, i)
}

// after waits until each of the given processes lists want.
func (w *fleet) after(limit time.Duration, want string, who ...int) time.Duration {
	w.t.Helper()
	for began := time.Now(); ; time.Sleep(5 * time.Millisecond) { // the resolution of the measurement
		late := slices.IndexFunc(who, func(i int) bool { return w.procs[i].sees() != want })
		if late < 0 {
			return time.Since(began)
		}
		if time.Since(began) > limit {
			w.t.Fatalf("after %s p%d sees %s, want %s", limit, who[late], w.procs[who[late]].sees(), want)
		}
	}
}

const (
	allThree = "p00 alive, p01 alive, p02 alive"
	oneDead  = "p00 alive, p01 alive, p02 failed"
)

// Gossip over streams detects a crash, a partition and its end as fast as over UDP.
func TestGossipOverStreamsFailsAndFinds(t *testing.T) {
	for _, over := range []string{"udp", "streams"} {
		t.Run(over, func(t *testing.T) {
			inBubble(t, 3, over == "udp", func(t *testing.T, w *fleet) {
				t.Logf("found after %s", w.after(2*time.Second, allThree, 0, 1, 2))
				time.Sleep(time.Minute)
				w.after(0, allThree, 0, 1, 2)
				if n := strings.Count(running(), "gossip.(*streamCarrier).read("); !w.udp && n != 6 {
					t.Errorf("%d streams for packets among three, want one from each to each", n)
				}
				for _, lasts := range []time.Duration{0, 20 * time.Second} {
					w.net.Partition([]string{w.ip(0), w.ip(1)})
					took := w.after(10*time.Second, oneDead, 0, 1)
					if took > 9*time.Second {
						t.Errorf("the partitioned process has failed after %s", took)
					}
					time.Sleep(lasts)
					w.net.HealAll()
					t.Logf("cut off for %s: failed after %s, back after %s", lasts, took, w.after(40*time.Second, allThree, 0, 1, 2))
					time.Sleep(time.Minute)
				}
				w.kill(2)
				took := w.after(10*time.Second, oneDead, 0, 1)
				if took > 9*time.Second {
					t.Errorf("the dead process has failed after %s", took)
				}
				t.Logf("died: failed after %s", took)
			})
		})
	}
}

// Network delays do not make any process fail.
func TestGossipOverStreamsToleratesDelays(t *testing.T) {
	inBubble(t, 5, false, func(t *testing.T, w *fleet) {
		w.net.SetDelays(20*time.Millisecond, 60*time.Millisecond)
		for began := time.Now(); time.Since(began) < time.Minute; time.Sleep(100 * time.Millisecond) {
			for i, p := range w.procs {
				if strings.Contains(p.sees(), "failed") {
					t.Fatalf("after %s p%d sees %s", time.Since(began), i, p.sees())
				}
			}
		}
		for i, p := range w.procs {
			if strings.Count(p.sees(), "alive") != 5 {
				t.Errorf("p%d sees %s", i, p.sees())
			}
		}
	})
}

// A process that is not directly reachable is probed through a third process.
func TestGossipOverStreamsProbesIndirectly(t *testing.T) {
	inBubble(t, 3, false, func(t *testing.T, w *fleet) {
		w.after(2*time.Second, allThree, 0, 1, 2)
		w.net.Cut(w.ip(0), w.ip(2))
		for began := time.Now(); time.Since(began) < 30*time.Second; time.Sleep(50 * time.Millisecond) {
			for i, p := range w.procs {
				if strings.Contains(p.sees(), "failed") {
					t.Fatalf("after %s p%d sees %s", time.Since(began), i, p.sees())
				}
			}
		}
	})
}

func TestGossipOverStreamsOnLoopback(t *testing.T) { threeOnLoopback(t) }

// threeOnLoopback starts three processes on real sockets with real TLS, and waits until they list
// each other.
func threeOnLoopback(t *testing.T) (all []*proc) {
	secured := network{mux.System().Dial, tlsOf(t)}
	var seeds []string
	var listeners []net.Listener
	for range 3 {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		listeners, seeds = append(listeners, l), append(seeds, l.Addr().String())
	}
	for i, l := range listeners {
		p := begin(t, fmt.Sprintf("p%02d", i), l, nil, secured, seeds)
		t.Cleanup(p.end)
		all = append(all, p)
	}
	t.Logf("found after %s", untilAllSee(t, allThree, all...))
	return all
}

// untilAllSee waits in real time until each of the given processes lists want.
func untilAllSee(t *testing.T, want string, who ...*proc) time.Duration {
	t.Helper()
	began := time.Now()
	for slices.ContainsFunc(who, func(p *proc) bool { return p.sees() != want }) {
		if time.Since(began) > time.Minute {
			t.Fatalf("%s: not within a minute; seen: %s", want, who[0].sees())
		}
		select {
		case <-who[0].Changed():
		case <-time.After(20 * time.Millisecond): // Changed does not report Suspect
		}
	}
	return time.Since(began)
}

// tlsOf wraps streams in TLS with one shared certificate, which is not verified.
func tlsOf(t *testing.T) mux.Secure {
	t.Helper()
	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	form := &x509.Certificate{SerialNumber: big.NewInt(1)}
	der, err := x509.CreateCertificate(rand.Reader, form, form, public, private)
	if err != nil {
		t.Fatal(err)
	}
	cfg := &tls.Config{
		Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: private}}, InsecureSkipVerify: true, MinVersion: tls.VersionTLS13,
	}
	return func(nc net.Conn, server bool, _ func(bool) (func(), error)) (mux.Secured, error) {
		c := tls.Client(nc, cfg)
		if server {
			c = tls.Server(nc, cfg)
		}
		return trustingConn{c}, c.Handshake()
	}
}

// trustingConn is a stream that accepts any identity of its peer.
type trustingConn struct{ *tls.Conn }

func (trustingConn) VerifySubject(string, string, wire.UUID) error { return nil }
func (trustingConn) Trust()                                        {}
