package rpc

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/godistlock/distlock/internal/base"
)

const (
	// PingAfter is how long a connection may go without input before we send a ping. A shorter
	// interval would wake idle processes more often.
	PingAfter = 2 * time.Second
	// BrokenAfter is how long a connection may go without input before it is considered broken. It
	// leaves time for two pings.
	BrokenAfter = 3 * PingAfter

	MaxQueued    = 64 << 20 // limit on unwritten bytes; exceeding it breaks the connection
	MaxCalls     = 1024     // concurrent incoming calls; further calls get CodeBusy
	MaxCallBytes = 64 << 20 // total body size of running calls; further calls get CodeBusy

	keepQueue = 1 << 20 // largest write buffer kept for reuse, in bytes
)

// Handler handles the incoming calls and messages of a connection. Its methods must not call
// Conn.Close, which waits for them. They may call Conn.Fail.
type Handler interface {
	// Call handles an incoming call on its own goroutine, and may retain body. ctx is cancelled when
	// the caller cancels or the connection breaks, and Call must then return.
	Call(ctx context.Context, c *Conn, kind uint8, body []byte) ([]byte, error)
	// Message receives messages in the order they were sent. It runs on the reader goroutine, so it
	// must not block. body is only valid during the call.
	Message(c *Conn, kind uint8, body []byte)
	// Closed is called once, after all Message and Call invocations have returned. It must not wait
	// for the connection to finish closing.
	Closed(c *Conn)
}

// Conn is an RPC connection. It is safe for concurrent use.
type Conn struct {
	nc      net.Conn
	handler Handler
	spawner *base.Spawner

	ctx     context.Context // parent of incoming calls' contexts; cancelled by Fail
	cancel  context.CancelFunc
	done    chan struct{}        // closed when the connection breaks
	exited  chan struct{}        // closed when all goroutines have exited
	wake    chan struct{}        // tells the writer that frames are queued; capacity 1
	wg      base.WaitGroup       // tracks the writer and handlers; the reader waits for it
	writeBy time.Time            // the write deadline; only the writer uses it
	onward  atomic.Pointer[Conn] // the connection that Splice relays frames to, or nil

	peerRevision atomic.Uint32 // the peer's wire.Revision; only the reader writes it

	mu      sync.Mutex    // guards the fields below
	err     error         // why the connection broke
	queue   []byte        // frames waiting for the writer
	writing int           // size of the write in progress, in bytes
	drained chan struct{} // closed after the next write; nil if no sender is waiting
	pong    bool          // true if a pong is queued, so further pings don't add another
	lastID  uint64
	// calls holds the outgoing calls that await a reply, by ID. Each channel is buffered for one
	// result.
	calls     map[uint64]chan<- result
	running   map[uint64]context.CancelFunc // cancels each running incoming call, by ID
	callBytes int                           // total body size of the running calls
}

type result struct {
	body []byte
	err  error
}

// New takes ownership of nc and starts reading. h may be nil if only replies are expected.
func New(nc net.Conn, h Handler, spawner *base.Spawner) *Conn {
	c := newConn(nc, h, spawner)
	c.start()
	return c
}

func newConn(nc net.Conn, h Handler, spawner *base.Spawner) *Conn {
	if h == nil {
		h = noHandler{}
	}
	c := &Conn{
		nc: nc, handler: h, spawner: spawner,
		done: make(chan struct{}), exited: make(chan struct{}), wake: make(chan struct{}, 1),
		calls: map[uint64]chan<- result{}, running: map[uint64]context.CancelFunc{},
	}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	return c
}

func (c *Conn) start() {
	c.spawner.GoIn(&c.wg, c.write) // exits when the connection breaks
	c.spawner.Go(c.run)            // exits when the connection breaks; Close waits for it
}

// run reads until the connection breaks, and then waits for the other goroutines.
func (c *Conn) run() {
	defer close(c.exited)
	c.Fail(c.read())
	if to := c.onward.Load(); to != nil {
		to.Fail(fmt.Errorf("the other side of the splice: %w", c.Err()))
	}
	c.wg.Wait()
	c.handler.Closed(c)
}

// Close breaks the connection, drops any queued frames and waits for its goroutines to exit.
func (c *Conn) Close() error {
	c.Fail(net.ErrClosed)
	<-c.exited
	return nil
}

// Fail breaks the connection with the given cause, without waiting for its goroutines. Only the
// first call has an effect.
func (c *Conn) Fail(cause error) {
	if errors.Is(cause, io.EOF) {
		cause = errors.New("closed by the other side")
	}
	broken := fmt.Errorf("%w: %w", ErrBroken, cause)
	c.mu.Lock()
	if c.err != nil {
		c.mu.Unlock()
		return
	}
	c.err = broken
	c.queue = nil
	c.mu.Unlock()
	close(c.done)
	c.cancel()
	c.nc.Close() // unblocks reader and writer
}

// Done returns a channel that is closed when the connection breaks or is closed.
func (c *Conn) Done() <-chan struct{} { return c.done }

// Err returns nil until the connection breaks, and then an error that matches ErrBroken. If Close
// broke the connection, the error also matches net.ErrClosed.
func (c *Conn) Err() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.err
}

// Stream returns the underlying stream, so that callers can inspect its handshake and addresses.
// They must not read from it or write to it.
func (c *Conn) Stream() net.Conn { return c.nc }

// Spawner returns the Spawner passed to New.
func (c *Conn) Spawner() *base.Spawner { return c.spawner }

// Send queues a copy of body as a message, and does not block. Messages arrive in order and without
// gaps until the connection breaks. An error other than ErrTooLarge means that the connection is
// broken.
func (c *Conn) Send(kind uint8, body []byte) error {
	if len(body) > MaxBody {
		return ErrTooLarge
	}
	return c.enqueue(frame{typ: frameMessage, kind: kind, body: body})
}

// SendWait is like Send, but applies backpressure: it first waits until fewer than MaxRelayQueue
// bytes are queued. If ctx is done before then, it returns the context's cause.
func (c *Conn) SendWait(ctx context.Context, kind uint8, body []byte) error {
	if len(body) > MaxBody {
		return ErrTooLarge
	}
	err := c.enqueueWait(frame{typ: frameMessage, kind: kind, body: body}, ctx.Done())
	if errors.Is(err, errQueueFull) {
		return context.Cause(ctx)
	}
	return err
}

// Call sends a call and blocks until the reply arrives, ctx is done or the connection breaks. An
// error from the peer's handler is returned as a *RemoteError. After ErrBroken or a context error
// the outcome is unknown, and the call may still run later. Cancelling ctx also cancels the peer
// handler's context.
//
// If the reply shows that the peer is too old (CheckPeer), Call discards it and fails.
func (c *Conn) Call(ctx context.Context, kind uint8, body []byte) ([]byte, error) {
	if len(body) > MaxBody {
		return nil, ErrTooLarge
	}
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	ch := make(chan result, 1)
	id := c.register(ch)
	if err := c.enqueue(frame{typ: frameCall, id: id, kind: kind, body: body}); err != nil {
		return nil, err
	}
	select {
	case r := <-ch:
		return c.unpack(r, kind)
	case <-ctx.Done():
		replyHasArrived := c.unregister(id) == nil
		if replyHasArrived {
			r := <-ch
			return c.unpack(r, kind)
		}
		// Ignore the error: if the connection is broken, that cancels the peer's handler too.
		_ = c.enqueue(frame{typ: frameCancel, id: id})
		return nil, ctx.Err()
	case <-c.done:
		select {
		case r := <-ch: // the reply arrived before the connection broke
			return c.unpack(r, kind)
		default:
			return nil, c.Err()
		}
	}
}

// unpack returns the result of a call of the given kind.
func (c *Conn) unpack(r result, kind uint8) ([]byte, error) {
	if err := c.CheckPeer(kind); err != nil {
		return nil, err
	}
	return r.body, r.err
}

// register allocates an ID for a new outgoing call, whose result will be sent to ch.
func (c *Conn) register(ch chan<- result) uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lastID++
	id := callID(c.lastID)
	c.calls[id] = ch
	return id
}

// unregister removes an outgoing call. It returns the call's channel, or nil if it was not there.
func (c *Conn) unregister(id uint64) chan<- result {
	c.mu.Lock()
	defer c.mu.Unlock()
	ch := c.calls[id]
	delete(c.calls, id)
	return ch
}
