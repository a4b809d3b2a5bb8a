package jobs

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/godistlock/distlock/internal/base"
)

// An outage that makes a run fail often ends the session of its process too. The process has then
// lost the turn, and cannot write its retry into the state. Another process has the turn by the
// time the session is back, and keeps it until the next tick.
//
// So the process writes a request for the retry, and notifies the holder of the turn. The holder
// moves the retry into the state, where it is an ordinary one. A holder of an earlier release
// ignores the request, and the tick stays failed.
//
// The holder accepts a request only if the last run is that run, and has TakenOver: some holder has
// found it without an end. That one condition excludes each way to run a retry twice:
//
//   - If the end of the run was stored and only the answer was lost, TakenOver is not set.
//   - If a later run has begun, that one is the last run by the time a holder plans again.
//   - A state that a new cluster has restored never has TakenOver.
//   - The write that stores the retry also clears TakenOver.

// noteLateRetry remembers wanted for requestLateRetry, unless the end of its run is stored.
func (c *cron) noteLateRetry(wanted retry) {
	if !wanted.At.IsZero() && c.state != c.saved {
		c.lateRetry = &entry{state: state{Last: c.Last, Retry: wanted, Resumed: c.resumed}}
	}
}

// requestLateRetry writes the request that noteLateRetry has prepared, if any. It blocks until the
// process has a session again, or ctx ends.
func (c *cron) requestLateRetry(ctx context.Context) error {
	request := c.lateRetry
	if request == nil {
		return nil
	}
	c.lateRetry = nil
	if _, err := c.put(ctx, retryPart, *request); err != nil {
		return err
	}
	for {
		// After any other error, the holder finds the request with its next subscription.
		if err := c.notifyListeners(ctx); !errors.Is(err, base.ErrSessionLost) {
			return nil
		}
	}
}

// acceptLateRetries plans the retry of the last run, if its process has requested one.
func (c *cron) acceptLateRetries() {
	for _, request := range c.control.all(retryPart) {
		if c.allowsLateRetry(request.state, c.control) {
			c.Last = request.Last // it has the job's own error
			c.TakenOver = false
			c.planRetry(request.Retry)
		}
	}
}

// allowsLateRetry reports whether the holder of s accepts request. A pause since the start of the
// run forbids that, because it would have cancelled a run whose process was not cut off.
func (s *state) allowsLateRetry(request state, control record) bool {
	isLastRun := s.Last.Process == request.Last.Process && s.Last.Started.Equal(request.Last.Started)
	wasPaused := control.paused() || control.resumed() > request.Resumed
	return isLastRun && s.TakenOver && !wasPaused
}

// discardLateRetries removes the requests. The state must be saved first.
func (c *cron) discardLateRetries(ctx context.Context) {
	c.discard(ctx, c.control.all(retryPart)...)
	c.control = slices.DeleteFunc(c.control, func(e entry) bool { return strings.HasPrefix(e.part, retryPart) })
}
