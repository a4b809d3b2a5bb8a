package peers

import (
	"context"
	"sync"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/transport/rpc"
	"github.com/godistlock/distlock/internal/wire"
)

// firstWindow is the size of the send window until the leader sets one.
const firstWindow = wire.MaxQueue / 4

// sendWindow bounds the operations that have been sent to the leader but aren't in a log entry yet.
// Additional operations wait in the sender. Without this bound, the leader would have to stop
// reading from the connection, which would also block renewals, and a busy process could lose its
// session.
//
// The sender periodically requests an acknowledgement. The leader replies once all operations sent
// so far are in log entries, and its reply sets the new window size.
type sendWindow struct {
	spawner *base.Spawner
	ask     func(ctx context.Context, ops uint64) (window int, err error)

	ctx    context.Context // cancelled when the window is stopped
	cancel context.CancelFunc
	wg     base.WaitGroup // tracks the goroutine that requests acknowledgements

	mu      sync.Mutex // guards the fields below
	size    int
	sent    sum
	acked   sum // the sent operations that the leader has acknowledged
	asking  bool
	waiting bool          // true while a send is blocked on a full window
	moved   chan struct{} // wakes a blocked send when the leader replies; may be nil
	off     bool          // the leader or the connection is gone, so sends no longer block
}

// sum is a number of operations and their total cost.
type sum struct {
	ops  uint64
	cost wire.Cost
}

// newSendWindow returns a window of size firstWindow. The ask function requests an acknowledgement:
// it must block until the leader has put the given number of operations into log entries, and
// return the new window size.
func newSendWindow(spawner *base.Spawner, ask func(ctx context.Context, ops uint64) (window int, err error)) *sendWindow {
	p := &sendWindow{spawner: spawner, ask: ask, size: firstWindow}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	return p
}

// admit blocks until ops fit in the window or the connection closes. Calls must not overlap.
func (p *sendWindow) admit(ops []wire.Op) {
	c := wire.CostOf(ops)
	p.mu.Lock()
	defer p.mu.Unlock()
	for !p.off && p.pendingLocked() > 0 && p.pendingLocked()+c.Total() > p.size {
		p.waiting = true
		p.askLocked()
		if p.moved == nil {
			p.moved = make(chan struct{})
		}
		moved := p.moved
		p.mu.Unlock()
		select {
		case <-moved:
		case <-p.ctx.Done():
		}
		p.mu.Lock()
		p.waiting = false
	}
	p.sent.ops += uint64(c.Ops)
	p.sent.cost = p.sent.cost.Plus(c)
	if p.pendingLocked() >= p.size/4 {
		p.askLocked()
	}
}

// pendingLocked returns the cost of the unacknowledged operations.
func (p *sendWindow) pendingLocked() int { return p.sent.cost.Minus(p.acked.cost).Total() }

func (p *sendWindow) askLocked() {
	if !p.asking && !p.off {
		p.asking = true
		p.spawner.GoIn(&p.wg, p.run) // exits when no ack is needed or the connection closes
	}
}

// run requests acknowledgements as long as a quarter of the window is in use or a send is blocked.
func (p *sendWindow) run() {
	for again := true; again; {
		p.mu.Lock()
		about := p.sent
		p.mu.Unlock()
		window, err := p.ask(p.ctx, about.ops)
		again = p.handleAck(about, window, err)
	}
}

// handleAck records an acknowledgement from the leader, or the failure to get one. It reports
// whether another acknowledgement should be requested.
func (p *sendWindow) handleAck(about sum, window int, err error) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err != nil { // the leader stepped down or the connection closed, so stop blocking sends
		p.off = true
	} else {
		p.acked = about
		p.size = min(max(window, wire.MinQueue), wire.MaxQueue)
	}
	if p.moved != nil {
		close(p.moved)
		p.moved = nil
	}
	pending := p.pendingLocked()
	needsAcknowledgement := pending >= p.size/4 || p.waiting && pending > 0
	p.asking = !p.off && needsAcknowledgement
	return p.asking
}

// stop unblocks all sends and waits for the goroutine that requests acknowledgements to exit. The
// connection must already be closed.
func (p *sendWindow) stop() {
	p.mu.Lock()
	p.off = true
	p.mu.Unlock()
	p.cancel()
	p.wg.Wait()
}

// windowCaller returns a function that requests an acknowledgement from the leader on conn.
func windowCaller(conn *rpc.Conn) func(ctx context.Context, ops uint64) (int, error) {
	return func(ctx context.Context, ops uint64) (int, error) {
		w := wire.NewWriter()
		w.Uint(ops)
		body, err := conn.Call(ctx, wire.CallWindow, w.Bytes())
		if err != nil {
			return 0, err
		}
		r := wire.NewReader(body)
		window := wire.DecodeAtMost(r, wire.MaxQueue)
		return int(window), r.End()
	}
}
