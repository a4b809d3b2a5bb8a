package node

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/godistlock/distlock/internal/sim/simdns"
	"github.com/godistlock/distlock/internal/sim/simnet"
	"github.com/godistlock/distlock/internal/transport/discovery"
	"github.com/godistlock/distlock/internal/transport/mux"
)

// fixedRecords resolves every host name to the same addresses.
type fixedRecords struct {
	discovery.Resolver
	ips []string
}

func (r fixedRecords) LookupNetIP(context.Context, string, string) (ips []netip.Addr, _ error) {
	for _, ip := range r.ips {
		ips = append(ips, netip.MustParseAddr(ip))
	}
	return ips, nil
}

func TestDialFallsBackToGossipOnlyIfDNSIsInTrouble(t *testing.T) {
	const (
		own, near, other = "10.0.0.1", "10.0.0.2", "10.0.0.3"
		distant          = "10.0.0.4" // a connection takes a second
		closed           = "10.0.0.5"
		unreachable      = "10.0.0.6"
	)
	for name, c := range map[string]struct {
		trouble simdns.Trouble
		records []string
		gossip  string // "" if gossip doesn't know the process
		want    string // "" if the dial fails
		refused bool
		took    time.Duration
	}{
		"a name that has moved":        {records: []string{near}, gossip: other, want: near},
		"a distant proxy":              {records: []string{distant}, gossip: other, want: distant, took: time.Second},
		"several addresses":            {records: []string{closed, near}, gossip: other, want: near},
		"a closed port":                {records: []string{closed}, gossip: other, refused: true},
		"a deleted name":               {gossip: near, want: near},
		"a failed lookup":              {trouble: simdns.Failing, gossip: near, want: near},
		"a slow lookup":                {trouble: simdns.Slow, records: []string{near}, gossip: near, want: near, took: slowLookupAfter},
		"an unknown process":           {trouble: simdns.Slow, records: []string{near}, want: near, took: simdns.SlowLookup},
		"gossip's address is closed":   {trouble: simdns.Slow, records: []string{near}, gossip: closed, want: near, took: simdns.SlowLookup},
		"gossip's address is silent":   {trouble: simdns.Slow, records: []string{near}, gossip: unreachable, want: near, took: simdns.SlowLookup},
		"gossip's address is no proof": {trouble: simdns.Failing, gossip: closed},
		"nothing responds":             {trouble: simdns.Silent, gossip: unreachable, took: 8 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				network := simnet.New(1)
				for _, ip := range []string{near, other, distant} {
					if _, _, err := network.Host(ip).Listen(":7950"); err != nil {
						t.Fatal(err)
					}
				}
				network.SetDelay(own, distant, time.Second, 0)
				network.Cut(own, unreachable)
				names := &simdns.Server{Zone: fixedRecords{ips: c.records}}
				names.Disturb(c.trouble, time.Hour)
				d := dialer{
					connect:    simdns.Network{Network: network.Host(own), Names: names}.Dial,
					gossipAddr: func(string) (string, bool) { return c.gossip + ":7950", c.gossip != "" },
					slowAfter:  slowLookupAfter,
				}
				ctx, cancel := context.WithTimeout(t.Context(), 8*time.Second)
				defer cancel()
				began, got := time.Now(), ""
				conn, err := d.dial(ctx, "shop-1.test:7950")
				if err == nil {
					got, _, _ = net.SplitHostPort(conn.RemoteAddr().String())
					conn.Close()
				}
				if took := time.Since(began).Round(10 * time.Millisecond); got != c.want || took != c.took {
					t.Errorf("reached %q after %s (error %v), want %q after %s", got, took, err, c.want, c.took)
				}
				if mux.NothingListens(err) != c.refused {
					t.Errorf("got error %v, want a refusal: %t", err, c.refused)
				}
				if open := network.Open(own); open != 0 {
					t.Errorf("got %d open sockets, want none", open)
				}
			})
		})
	}
}

// The mux only spends a reserved file descriptor on an error that shows the shortage.
func TestDialReportsALackOfFilesThatTheLookupHides(t *testing.T) {
	d := dialer{
		connect: func(_ context.Context, addr string) (net.Conn, error) {
			if _, err := netip.ParseAddrPort(addr); err != nil {
				return nil, &net.DNSError{Err: syscall.EMFILE.Error()}
			}
			return nil, syscall.EMFILE
		},
		gossipAddr: func(string) (string, bool) { return "10.0.0.2:7950", true },
	}
	if _, err := d.dial(t.Context(), "shop-1.test:7950"); !mux.OutOfFiles(err) {
		t.Errorf("got %v, want a lack of file descriptors", err)
	}
}

// The simulated network only imitates how a net.Dialer reports its lookup.
func TestDialSeesTheLookupOfARealDialer(t *testing.T) {
	noServer := func(context.Context, string, string) (net.Conn, error) { return nil, errors.New("no name server") }
	errStopped := errors.New("stopped before connecting")
	system := net.Dialer{
		Resolver: &net.Resolver{PreferGo: true, Dial: noServer},
		Control:  func(string, string, syscall.RawConn) error { return errStopped },
	}
	if _, err := system.Resolver.LookupHost(t.Context(), "localhost"); err != nil {
		t.Skip("the hosts file doesn't list localhost")
	}
	for addr, wantFallback := range map[string]bool{"localhost:7950": false, "shop-1.test.:7950": true} {
		fellBack := false
		d := dialer{
			connect: func(ctx context.Context, addr string) (net.Conn, error) { return system.DialContext(ctx, "tcp", addr) },
			gossipAddr: func(string) (string, bool) {
				fellBack = true
				return "", false
			},
			slowAfter: time.Hour,
		}
		if _, err := d.dial(t.Context(), addr); fellBack != wantFallback {
			t.Errorf("%s: got a fallback: %t, want %t (error %v)", addr, fellBack, wantFallback, err)
		}
	}
}
