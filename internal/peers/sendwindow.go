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

// sendWindow bounds the operations that were sent to the leader and are not in a log entry yet.
// Further operations wait in the sender. Otherwise the leader would have to stop reading the
// connection, renewals would wait too, and a busy process could lose its session.
//
// The sender regularly asks for an acknowledgement. The leader replies once all operations sent so
// far are in entries. Its reply sets the new window size.
type sendWindow struct {
	spawner *base.Spawner
	ask     func(ctx context.Context, ops uint64) (window int, err error)

	ctx    context.Context // ends with stop
	cancel context.CancelFunc
	wg     base.WaitGroup // waits for run

	mu      sync.Mutex // guards the fields below
	size    int
	sent    sum
	taken   sum // the part of sent that the leader has acknowledged
	asking  bool
	waiting bool          // a send waits
	moved   chan struct{} // closed when ask has returned; nil while no send waits
	off     bool          // the leadership term or the connection has ended: no send has to wait
}

// sum is a number of operations and their total cost.
type sum struct {
	ops  uint64
	cost wire.Cost
}

// newSendWindow returns a window of size firstWindow. ask must block until the first ops operations
// are in log entries, and return the new size.
func newSendWindow(spawner *base.Spawner, ask func(ctx context.Context, ops uint64) (window int, err error)) *sendWindow {
	p := &sendWindow{spawner: spawner, ask: ask, size: firstWindow}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	return p
}

// admit blocks until ops fit into the window or the connection ends. Calls must not overlap.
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
func (p *sendWindow) pendingLocked() int { return p.sent.cost.Minus(p.taken.cost).Total() }

func (p *sendWindow) askLocked() {
	if !p.asking && !p.off {
		p.asking = true
		p.spawner.GoIn(&p.wg, p.run) // ends when there is nothing to ask, and with the connection
	}
}

// run asks for acknowledgements while a quarter of the window is in use or a send waits.
func (p *sendWindow) run() {
	for again := true; again; {
		p.mu.Lock()
		about := p.sent
		p.mu.Unlock()
		window, err := p.ask(p.ctx, about.ops)
		again = p.answered(about, window, err)
	}
}

// answered records the result of ask, and reports whether run must ask again.
func (p *sendWindow) answered(about sum, window int, err error) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err != nil { // the leadership term or the connection has ended: no send has to wait
		p.off = true
	} else {
		p.taken = about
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

// stop ends all waits. The connection must be closed.
func (p *sendWindow) stop() {
	p.mu.Lock()
	p.off = true
	p.mu.Unlock()
	p.cancel()
	p.wg.Wait()
}

// windowCaller returns a function that asks the leader on conn for an acknowledgement.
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
