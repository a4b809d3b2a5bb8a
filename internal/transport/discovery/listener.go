package discovery

import (
	"net"
	"strconv"
)

// ListensOnLoopback reports whether only this machine can reach the listener on a.
func ListensOnLoopback(a net.Addr) bool {
	tcp, ok := a.(*net.TCPAddr)
	return ok && tcp.IP.IsLoopback()
}

// Local returns an address at which this machine can dial the listener on a.
func Local(a net.Addr) string {
	tcp, ok := a.(*net.TCPAddr)
	if !ok || !tcp.IP.IsUnspecified() {
		return a.String()
	}
	loop := net.IPv4(127, 0, 0, 1)
	if tcp.IP.To4() == nil {
		loop = net.IPv6loopback
	}
	return net.JoinHostPort(loop.String(), strconv.Itoa(tcp.Port))
}
