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
	// send never blocks, and may keep b.
	send(b []byte, to netip.AddrPort)
	// receive waits for the next packet, which is valid until the next call. Only one goroutine may
	// call it. ok is false once the carrier is closed.
	receive() (p packet, ok bool)
	// close ends all I/O, and waits for the carrier's goroutines.
	close()
}

// packet is a received packet.
type packet struct {
	b    []byte
	from net.Addr
}

// packetsWaiting bounds the outgoing packets of a udpCarrier, which drops further ones. Incoming
// packets wait in the socket.
const packetsWaiting = 512

// readErrorPause keeps a socket whose reads keep failing from using a whole processor. It is short,
// because the answers to probes wait meanwhile.
const readErrorPause = 20 * time.Millisecond

// udpCarrier carries packets over a socket. A write to a socket can block, so a goroutine writes.
type udpCarrier struct {
	socket net.PacketConn
	log    *slog.Logger
	ctx    context.Context // ends with close
	cancel context.CancelFunc
	wg     base.WaitGroup // counts write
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
	spawner.GoIn(&c.wg, c.write) // ends with close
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
		case <-time.After(readErrorPause):
		case <-c.ctx.Done():
			return packet{}, false
		}
	}
}

func (c *udpCarrier) close() {
	c.cancel()
	_ = c.socket.Close() // ends a read or a write; a packet socket has nothing to flush
	c.wg.Wait()
}
