package rpc

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime/debug"
	"strings"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/wire"
)

// enqueue gives a frame to the writer. It is called with c.mu held and unlocks it.
func (c *Conn) enqueue(f frame) error {
	if err := c.err; err != nil {
		c.mu.Unlock()
		return err
	}
	if c.writing+len(c.queue)+len(f.body) > MaxQueued && c.writing+len(c.queue) > 0 {
		c.mu.Unlock()
		c.Fail(fmt.Errorf("%w: %d MiB are waiting", ErrSlow, MaxQueued>>20))
		return c.Err()
	}
	wasEmpty := len(c.queue) == 0
	c.queue = appendFrame(c.queue, f)
	c.mu.Unlock()
	if wasEmpty { // otherwise the writer was already woken
		base.Wake(c.wake)
	}
	return nil
}

// lockWithRoom locks c.mu when fewer than MaxRelayQueue bytes wait to be written, or when c is
// broken. It returns false, without the lock, if giveUp is closed before.
func (c *Conn) lockWithRoom(giveUp <-chan struct{}) bool {
	for {
		c.mu.Lock()
		if c.err != nil || c.writing+len(c.queue) < MaxRelayQueue {
			return true
		}
		if c.room == nil {
			c.room = make(chan struct{})
		}
		room := c.room
		c.mu.Unlock()
		select {
		case <-room:
		case <-c.done:
		case <-giveUp:
			return false
		}
	}
}

// write is the writer's loop. Each write sends all frames that were queued during the last one.
func (c *Conn) write() {
	var spare []byte
	for {
		select {
		case <-c.wake:
		case <-c.done:
			return
		}
		c.mu.Lock()
		out := c.queue
		c.queue, c.writing, c.pong = spare[:0], len(out), false
		c.mu.Unlock()
		if err := c.put(out); err != nil {
			c.Fail(err)
			return
		}
		if spare = out; cap(spare) > keepQueue {
			spare = nil
		}
		c.mu.Lock()
		c.writing = 0
		if c.room != nil {
			close(c.room)
			c.room = nil
		}
		c.mu.Unlock()
	}
}

// put writes p. The peer must read some of it within twice BrokenAfter. Otherwise a peer that sends
// but never reads would keep the queue in memory forever. put renews the deadline only
// occasionally, to save timer updates on a busy connection.
func (c *Conn) put(p []byte) error {
	for len(p) > 0 {
		now := time.Now()
		if c.writeBy.Sub(now) < BrokenAfter {
			c.writeBy = now.Add(2 * BrokenAfter)
			if err := c.nc.SetWriteDeadline(c.writeBy); err != nil {
				return err
			}
		}
		n, err := c.nc.Write(p[:min(len(p), writeStep)])
		if errors.Is(err, os.ErrDeadlineExceeded) {
			return fmt.Errorf("%w: it has read nothing for %v", ErrSlow, BrokenAfter)
		}
		if err != nil {
			return err
		}
		p = p[n:]
	}
	return nil
}

// writeStep is how much of a large write must go out within the deadline.
const writeStep = 256 << 10

// keepaliveReader reads the stream and sends pings while it is idle. It owns the read deadline and
// renews it only after it has expired, to save timer updates on a busy connection.
type keepaliveReader struct {
	c    *Conn
	last time.Time // the time of the last successful read
}

func (h *keepaliveReader) Read(p []byte) (int, error) {
	for {
		n, err := h.c.nc.Read(p)
		if n > 0 {
			h.last = time.Now()
			return n, nil // the next Read returns the error again
		}
		if !errors.Is(err, os.ErrDeadlineExceeded) {
			return n, err
		}
		now := time.Now()
		idle := now.Sub(h.last)
		next := h.last.Add(PingAfter)
		if idle >= BrokenAfter {
			return 0, fmt.Errorf("%w for %v", ErrSilent, idle.Round(time.Millisecond))
		}
		if idle >= PingAfter {
			h.c.mu.Lock()
			_ = h.c.enqueue(frame{typ: framePing}) // a broken connection ends the next read
			next = now.Add(min(PingAfter, BrokenAfter-idle))
		}
		if err := h.c.nc.SetReadDeadline(next); err != nil {
			return 0, err
		}
	}
}

// read is the reader's loop. It returns the error that ended it.
func (c *Conn) read() error {
	h := &keepaliveReader{c: c, last: time.Now()}
	if err := c.nc.SetReadDeadline(h.last.Add(PingAfter)); err != nil {
		return err
	}
	r := newFrameReader(h)
	for {
		f, err := r.next()
		if to := c.onward.Load(); err == nil && to != nil && isForwarded(f) {
			err = c.forward(f, to)
		} else if err == nil {
			err = c.dispatch(f)
		}
		if err != nil {
			return err
		}
	}
}

func (c *Conn) dispatch(f frame) error {
	switch f.typ {
	case frameMessage:
		return c.message(f)
	case frameCall:
		return c.serve(f)
	case frameReply:
		c.resolve(f.id, result{body: append([]byte(nil), f.body...)})
	case frameFailed:
		if len(f.body) > wire.MaxText {
			return fmt.Errorf("%w: reason of %d bytes, limit %d", wire.ErrMalformed, len(f.body), wire.MaxText)
		}
		c.resolve(f.id, result{err: &RemoteError{Text: wire.Printable(string(f.body)), Code: f.kind}})
	case frameCancel:
		c.mu.Lock()
		cancel := c.running[f.id]
		c.mu.Unlock()
		if cancel != nil {
			cancel()
		}
	case framePing:
		c.mu.Lock()
		if c.pong {
			c.mu.Unlock()
			return nil
		}
		c.pong = true
		_ = c.enqueue(frame{typ: framePong}) // a broken connection ends the next read
	}
	return nil
}

// resolve passes r to the waiting call with this ID. If no call waits, it drops r.
func (c *Conn) resolve(id uint64, r result) {
	id = c.noteAnswer(id)
	c.mu.Lock()
	ch := c.calls[id]
	delete(c.calls, id)
	c.mu.Unlock()
	if ch != nil {
		ch <- r
	}
}

func (c *Conn) message(f frame) (err error) {
	defer c.recovered(&err)
	c.handler.Message(c, f.kind, f.body)
	return nil
}

// serve starts an incoming call, or replies with CodeBusy if a limit is reached.
func (c *Conn) serve(f frame) error {
	c.noteCall(f.id)
	c.mu.Lock()
	if c.running[f.id] != nil {
		c.mu.Unlock()
		return fmt.Errorf("%w: call %d is already running", wire.ErrMalformed, f.id)
	}
	if len(c.running) >= MaxCalls || c.callBytes+len(f.body) > MaxCallBytes && c.callBytes > 0 {
		// A broken connection ends the next read.
		_ = c.enqueue(frame{typ: frameFailed, id: c.answerID(f.id), kind: CodeBusy, body: []byte("too many calls on one connection")})
		return nil
	}
	ctx, cancel := context.WithCancel(c.ctx)
	c.running[f.id] = cancel
	c.callBytes += len(f.body)
	c.mu.Unlock()
	body := append([]byte(nil), f.body...)
	size := len(body)
	c.wg.Go(func() { // ends when the handler returns, at the latest with ctx
		answer := c.answer(ctx, f.id, f.kind, body)
		cancel()
		c.mu.Lock()
		delete(c.running, f.id)
		c.callBytes -= size
		_ = c.enqueue(answer) // if this fails, the caller gets ErrBroken
	})
	return nil
}

// answer runs the handler and returns its result as a frame.
func (c *Conn) answer(ctx context.Context, id uint64, kind uint8, body []byte) frame {
	reply, err := c.handle(ctx, kind, body)
	id = c.answerID(id) // after the handler, which may have spliced c
	if err == nil && len(reply) > MaxBody {
		err = ErrTooLarge
	}
	if err == nil {
		return frame{typ: frameReply, id: id, body: reply}
	}
	remote := &RemoteError{}
	if !errors.As(err, &remote) {
		remote = &RemoteError{Text: err.Error()}
	}
	text := remote.Text
	if len(text) > wire.MaxText {
		text = strings.ToValidUTF8(text[:wire.MaxText], "")
	}
	return frame{typ: frameFailed, id: id, kind: remote.Code, body: []byte(text)}
}

func (c *Conn) handle(ctx context.Context, kind uint8, body []byte) (reply []byte, err error) {
	defer c.recovered(&err)
	return c.handler.Call(ctx, c, kind, body)
}

// recovered turns a handler's panic into an error, so that the application does not crash.
func (c *Conn) recovered(err *error) {
	if p := recover(); p != nil {
		c.opts.Logger.Warn("a call failed: please report this as a bug of distlock", "error", fmt.Sprintf("panic: %v\n%s", p, debug.Stack()))
		*err = &RemoteError{Text: fmt.Sprintf("the handler panicked: %v", p), Code: CodePanic}
	}
}

// noHandler is the Handler of a connection that expects only replies.
type noHandler struct{}

func (noHandler) Call(context.Context, *Conn, uint8, []byte) ([]byte, error) {
	return nil, errors.New("no calls are taken here")
}
func (noHandler) Message(*Conn, uint8, []byte) {}
func (noHandler) Closed(*Conn)                 {}
