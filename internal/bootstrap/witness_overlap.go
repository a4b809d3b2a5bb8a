package bootstrap

import (
	"context"
	"errors"
	"slices"

	"github.com/godistlock/distlock/internal/bootstrap/witness"
)

// This file limits the calls of the store that run at once. witness.Facts.MayOverlap decides.

// makeRoom returns nil when the next call may begin. It fails if an earlier one still hangs.
func (w *Witness) makeRoom(ctx context.Context) error {
	running := w.runningCalls()
	if w.facts().MayOverlap() {
		if len(running) >= witness.MaxCalls { // the older ones stay, because the store may be only slow
			running[len(running)-1].cancel()
		}
		return nil
	}
	for ; len(running) > 0; running = w.runningCalls() {
		c := running[0]
		if err := w.await(ctx, c, c.ctx.Done()); c.ctx.Err() == nil {
			return err
		}
	}
	return nil
}

// runningCalls returns the calls that have neither ended nor outlived their context.
func (w *Witness) runningCalls() []*call {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.calls.running = slices.DeleteFunc(w.calls.running, func(c *call) bool {
		err := c.ctx.Err()
		if errors.Is(err, context.DeadlineExceeded) {
			w.calls.expired++
		}
		return err != nil
	})
	return slices.Clone(w.calls.running)
}
