package mux

import "syscall"

// deferAccept makes the kernel hold each incoming connection until the dialer sends data, which
// distlock's dialers do immediately. Connections that stay idle or close right away then cost this
// process no CPU time or file descriptors.
func deferAccept(_, _ string, c syscall.RawConn) error {
	return c.Control(func(fd uintptr) {
		// Ignore the error. If the kernel doesn't support this option, FirstByteTimeout still closes idle
		// connections.
		_ = syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, syscall.TCP_DEFER_ACCEPT, int(FirstByteTimeout.Seconds()))
	})
}
