package peers

import (
	"context"
	"errors"
	"math"
	"testing"
	"testing/synctest"

	"github.com/godistlock/distlock/internal/sim/virtualtime"
	"github.com/godistlock/distlock/internal/wire"
)

// smallOps returns n operations that each take one unit of the window.
func smallOps(n int) []wire.Op {
	ops := make([]wire.Op, n)
	for i := range ops {
		ops[i] = wire.Op{Kind: wire.OpFinish, Seq: uint64(i + 1)}
	}
	return ops
}

// scriptedWindow returns a send window whose calls the test answers, with a size or with 0 for an
// error.
func scriptedWindow(t *testing.T) (p *sendWindow, asked chan uint64, answer chan int) {
	asked, answer = make(chan uint64, 1), make(chan int)
	p = newSendWindow(nil, func(ctx context.Context, ops uint64) (int, error) {
		asked <- ops
		select {
		case w := <-answer:
			if w == 0 {
				return 0, errors.New("no")
			}
			return w, nil
		case <-ctx.Done():
			return 0, ctx.Err()
		}
	})
	t.Cleanup(p.stop)
	return p, asked, answer
}

// sends admits messages of each operations until p blocks. sent returns the number of admitted
// operations.
func sends(p *sendWindow, each int) (sent func() uint64, end func()) {
	stop, ended := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(ended)
		for {
			select {
			case <-stop:
				return
			default:
				p.admit(smallOps(each))
			}
		}
	}()
	sent = func() uint64 {
		synctest.Wait()
		p.mu.Lock()
		defer p.mu.Unlock()
		return p.sent.ops
	}
	return sent, func() {
		close(stop)
		p.stop()
		<-ended
	}
}

// A process keeps its operations in flight within the window, and continues as the leader takes
// them.
func TestSenderStaysWithinTheWindow(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		p, asked, answer := scriptedWindow(t)
		sent, end := sends(p, 100)
		first := sent()
		if first > firstWindow || first <= firstWindow-100 {
			t.Errorf("%d operations are in flight before the first answer, limit %d", first, firstWindow)
		}
		total := <-asked
		for _, window := range []int{wire.MaxQueue, wire.MaxQueue, wire.MinQueue, 1, math.MaxInt} {
			before := sent()
			answer <- window
			may := total + uint64(min(max(window, wire.MinQueue), wire.MaxQueue))
			// Operations that were sent under a wider window stay in flight.
			if now := sent(); now > max(may, before, total+100) || now+100 <= may {
				t.Errorf("%d operations were taken and %d may have been sent: sent %d before and %d now", total, may, before, now)
			}
			total = <-asked
		}
		end()
	})
}

// A message that is larger than the window goes alone.
func TestOversizedMessageIsSentAlone(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		p, asked, answer := scriptedWindow(t)
		sent, end := sends(p, wire.MaxOps)
		if n := sent(); n != wire.MaxOps {
			t.Errorf("%d operations are in flight", n)
		}
		<-asked
		answer <- wire.MinQueue
		if n := sent(); n != 2*wire.MaxOps {
			t.Errorf("%d operations after the first were taken", n)
		}
		end()
	})
}

// A message does not fit behind operations that were too few to trigger CallWindow.
func TestLargeMessageAfterSmallOnesIsSent(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		p, asked, answer := scriptedWindow(t)
		p.admit(smallOps(100))
		go func() {
			if n := <-asked; n != 100 {
				t.Errorf("asked about %d operations", n)
			}
			answer <- wire.MaxQueue
			<-asked
		}()
		p.admit(smallOps(firstWindow)) // must not block forever
	})
}

// Once the leader does not answer any more, no send waits for it.
func TestSendWindowEndsWithTheConnection(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		p, asked, answer := scriptedWindow(t)
		go func() { <-asked; answer <- 0 }()
		for range 10 * wire.MaxQueue / 100 {
			p.admit(smallOps(100))
		}
	})
}
