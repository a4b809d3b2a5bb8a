package gossip

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"time"

	"github.com/godistlock/distlock/internal/base"
)

// packetCarrier sends and receives packets, over UDP or over streams. Any packet may be lost.
type packetCarrier interface {
	// send queues a packet for the given address. It never blocks, and may retain b.
	send(b []byte, to netip.AddrPort)
	// receive waits for the next packet, which is valid until the next call. Only one goroutine may
	// call it. ok is false once the carrier is closed.
	receive() (p packet, ok bool)
	// close stops all I/O and waits for the carrier's goroutines to exit.
	close()
}

type packet struct {
	b    []byte
	from net.Addr
}

// packetsWaiting is the capacity of a udpCarrier's send queue. Packets are dropped when it's full.
// Incoming packets are buffered by the socket instead.
const packetsWaiting = 512

// readErrorBackoff keeps a socket with persistent read errors from spinning a CPU. It is short
// because probe acks aren't read during the backoff.
const readErrorBackoff = 20 * time.Millisecond

// udpCarrier carries packets over a UDP socket. Socket writes can block, so they happen on a
// separate goroutine.
type udpCarrier struct {
	socket net.PacketConn
	log    *slog.Logger
	ctx    context.Context // cancelled by close
	cancel context.CancelFunc
	wg     base.WaitGroup // tracks the write goroutine
	out    chan outPacket
	buf    []byte // used only by receive
}

type outPacket struct {
	b  []byte
	to netip.AddrPort
}

func newUDPCarrier(spawner *base.Spawner, socket net.PacketConn, log *slog.Logger) *udpCarrier {
	c := &udpCarrier{socket: socket, log: log, out: make(chan outPacket, packetsWaiting), buf: make([]byte, 1<<16)}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	spawner.GoIn(&c.wg, c.write) // exits on close
	return c
}

func (c *udpCarrier) send(b []byte, to netip.AddrPort) {
	select {
	case c.out <- outPacket{b, to}:
	default:
	}
}

func (c *udpCarrier) write() {
	for {
		select {
		case p := <-c.out:
			if _, err := c.socket.WriteTo(p.b, net.UDPAddrFromAddrPort(p.to)); err != nil && c.ctx.Err() == nil {
				c.log.Debug("gossip: packet not sent", "to", p.to.String(), "error", err)
			}
		case <-c.ctx.Done():
			return
		}
	}
}

func (c *udpCarrier) receive() (packet, bool) {
	for {
		n, from, err := c.socket.ReadFrom(c.buf)
		if c.ctx.Err() != nil || errors.Is(err, net.ErrClosed) {
			return packet{}, false
		}
		if err == nil {
			return packet{c.buf[:n], from}, true
		}
		select { // the error is temporary; for example, Windows reports an undeliverable packet here
		case <-time.After(readErrorBackoff):
		case <-c.ctx.Done():
			return packet{}, false
		}
	}
}

func (c *udpCarrier) close() {
	c.cancel()
	_ = c.socket.Close() // unblocks reads and writes; there is nothing to flush
	c.wg.Wait()
}
