package simdns

import (
	"context"
	"net"
	"net/http/httptrace"
	"net/netip"

	"github.com/godistlock/distlock/internal/transport/discovery"
	"github.com/godistlock/distlock/internal/transport/mux"
)

// Network lets a simulated network dial host names.
type Network struct {
	mux.Network
	Names discovery.Resolver
}

// Dial behaves like a net.Dialer: it resolves a name, reports the result to any trace in ctx, and
// tries the name's addresses in turn.
func (n Network) Dial(ctx context.Context, addr string) (conn net.Conn, err error) {
	host, port, err := net.SplitHostPort(addr)
	if _, notIP := netip.ParseAddr(host); err != nil || notIP == nil {
		return n.Network.Dial(ctx, addr)
	}
	ips, err := n.Names.LookupNetIP(ctx, "ip", host)
	if err == nil && len(ips) == 0 {
		err = &net.DNSError{Err: "no such host", Name: host, IsNotFound: true}
	}
	if trace := httptrace.ContextClientTrace(ctx); trace != nil && trace.DNSDone != nil {
		trace.DNSDone(httptrace.DNSDoneInfo{Err: err})
	}
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: err}
	}
	for _, ip := range ips {
		conn, err = n.Network.Dial(ctx, net.JoinHostPort(ip.String(), port))
		if err == nil {
			break
		}
	}
	return conn, err
}
