package jobs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/godistlock/distlock/internal/base"
)

// A cancelled job that never returns keeps its lock, and usually does no work. Releasing the lock
// could start a second copy beside it, so that is left to an operator. The record only reports the
// run as failed. Readers derive that from the age of the state that says Stopping.

// hungAfter is how long a cancelled job may take to return before it shows as failed.
// distlock.Cluster.RunSingleton promises this value.
const hungAfter = 2 * time.Minute

// canceller names what has cancelled a run. It does not quote cause, whose text may not fit into
// the entry.
func canceller(cause error) string {
	switch {
	case errors.Is(cause, errPaused):
		return "PauseJob"
	case errors.Is(cause, base.ErrMoved):
		return "shard rebalancing"
	case errors.Is(cause, base.ErrLeaving):
		return "Leave"
	case errors.Is(cause, base.ErrStaleFence):
		return "a rejected fencing token"
	case errors.Is(cause, base.ErrForced), errors.Is(cause, base.ErrSessionLost):
		return "a lost lock"
	}
	return "its caller"
}

// reportLostLock shows that run continues without its lock, until ctx is cancelled. The run blocks
// the call, so the job cannot restart unless another process offers it. The state belongs to the
// next holder by now, or was lost in a takeover, so the report goes into the registration. That
// ends with its session, so each new session repeats the report.
func (s *singleton) reportLostLock(ctx context.Context, run Run) {
	s.registration.describe(entry{state: state{Current: run, Stopping: true}})
	defer s.registration.describe(entry{}) // Singleton publishes it
	for ctx.Err() == nil {
		if err := s.registration.keep(ctx, s.store); err != nil {
			return // the job has returned, or the process is stopping
		}
		select {
		case <-ctx.Done():
		case <-s.registration.lock.Done():
		}
	}
}

// locklessRun returns the registration of a singleton that is still running without its lock. It
// ignores those without a run, because older releases don't withdraw them when the job returns.
func (r record) locklessRun() (_ entry, found bool) {
	for _, e := range r {
		if strings.HasPrefix(e.part, alivePart) && e.Stopping && e.Current.Process != "" {
			return e, true
		}
	}
	return entry{}, false
}

// hangWithoutLock returns the hang that a registration reports.
func hangWithoutLock(registration entry) *hang {
	return &hang{registration.written(), "the job lost its lock and has not returned; if it hangs, restart its process"}
}

// hang describes a run that should have returned.
type hang struct {
	since time.Time // when it began to count as failed
	text  string
}

// hangOf returns the hang of the run in the state e, or nil. The run holds lockKey.
func (r record) hangOf(e entry, lockKey string, now time.Time) *hang {
	if e.Kind == Singleton {
		if registration := r.latest(alivePart + e.Owner); registration.Stopping {
			return hangWithoutLock(registration)
		}
	}
	deadline := e.written().Add(hungAfter)
	if !e.Stopping || now.Before(deadline) {
		return nil
	}
	by := cmp.Or(e.CancelledBy, "its process") // earlier releases don't record it
	return &hang{deadline, fmt.Sprintf("the job was cancelled by %s and has not returned; restart its process, or force-unlock %q", by, lockKey)}
}
