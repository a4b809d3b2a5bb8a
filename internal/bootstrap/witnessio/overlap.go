package witnessio

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/godistlock/distlock/internal/bootstrap/witness"
)

// Each call that hangs holds a connection of a store that is already in trouble.
//
// This file limits the calls of the store that run at once. witness.Facts.MayOverlap decides.

// makeRoom returns nil when the next call may begin. It fails if an earlier one still hangs.
func (w *Witness) makeRoom(ctx context.Context) error {
	running := w.runningCalls()
	if w.Facts().MayOverlap() {
		if len(running) >= witness.MaxCalls { // the older ones stay, because the store may be only slow
			running[len(running)-1].cancel()
		}
		return nil
	}
	for ; len(running) > 0; running = w.runningCalls() {
		c := running[0]
		if err := w.await(ctx, c, c.ctx.Done()); c.ctx.Err() == nil {
			cancelOverlapping(running)
			return err
		}
	}
	return nil
}

// cancelOverlapping ends the calls that are left from a leadership. Their lifetime is too long for
// a process that can begin no other call meanwhile.
func cancelOverlapping(calls []*call) {
	for _, c := range calls {
		if c.mayOverlap {
			c.cancel()
		}
	}
}

// runningCalls returns the calls that have neither ended nor outlived their context.
func (w *Witness) runningCalls() []*call {
	w.mu.Lock()
	defer w.mu.Unlock()
	running, expired := w.client.calls.collectPending()
	w.calls.expired += expired
	return running
}

// callList has the unfinished calls of one Client. A call finishes in two steps, in either order:
// the store returns, and the context ends. A store that ignores its context may never return.
type callList struct {
	mu    sync.Mutex // guards the fields below, and those that call names
	begun uint64     // numbers the calls
	calls []*call    // the oldest first
}

// enter lists c, and reports whether it may call the store. It may not if too many calls hang.
func (l *callList) enter(c *call) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.begun++
	c.number = l.begun
	c.inStore = countInStore(l.calls) < maxHanging
	l.calls = append(l.calls, c)
	l.dropFinished()
	return c.inStore
}

// leave records that the store has returned from c.
func (l *callList) leave(c *call) {
	l.mu.Lock()
	defer l.mu.Unlock()
	c.inStore = false
	l.dropFinished()
}

// earlier counts the calls that have begun before c, and from which the store has not returned.
func (l *callList) earlier(c *call) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	end, _ := slices.BinarySearchFunc(l.calls, c, func(a, b *call) int { return cmp.Compare(a.number, b.number) })
	return countInStore(l.calls[:end])
}

// collectPending returns the pending calls whose context lasts. It also counts those that have
// reached their deadline since the last collection.
func (l *callList) collectPending() (running []*call, expired int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, c := range l.calls {
		if !c.pending {
			continue
		}
		err := c.ctx.Err()
		c.pending = err == nil
		switch {
		case c.pending:
			running = append(running, c)
		case errors.Is(err, context.DeadlineExceeded):
			expired++
		}
	}
	l.dropFinished()
	return running, expired
}

// dropFinished removes the calls that have taken both steps. l.mu must be held.
func (l *callList) dropFinished() {
	l.calls = slices.DeleteFunc(l.calls, func(c *call) bool { return !c.inStore && !c.pending })
}

func countInStore(calls []*call) (count int) {
	for _, c := range calls {
		if c.inStore {
			count++
		}
	}
	return count
}
