package session

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/metrics"
)

// reason maps an error to a value of the "reason" metric label. In a list of reasons, the first
// match wins.
type reason struct {
	label string
	err   error // nil matches every error
}

var (
	failureReasons = [...]reason{
		// This must come first, because an ErrNoQuorum also wraps the context's error.
		{"no_quorum", base.ErrNoQuorum},
		{"timeout", context.DeadlineExceeded},
		{"cancelled", context.Canceled},
		{"held", base.ErrHeld},
		{"deadlock", base.ErrDeadlock},
		{"limit", base.ErrLimit},
		{"other", nil},
	}
	lossReasons = [...]reason{
		{"session", base.ErrSessionLost},
		{"expired", base.ErrExpired},
		{"forced", base.ErrForced},
		{"moved", base.ErrMoved},
		{"closed", base.ErrClosed},
	}
)

// lossCounts counts lost locks by reason. It is safe for concurrent use.
type lossCounts [len(lossReasons)]atomic.Uint64

// add counts a lock that was lost with err. It ignores ErrUnlocked, because a lock that was
// released through its handle wasn't lost.
func (l *lossCounts) add(err error) { countReason(l[:], lossReasons[:], err) }

// counts returns the number of lost locks, by reason.
func (l *lossCounts) counts() []metrics.Count { return reasonCounts(l[:], lossReasons[:]) }

func countReason(counters []atomic.Uint64, reasons []reason, err error) {
	for i, r := range reasons {
		if r.err == nil || errors.Is(err, r.err) {
			counters[i].Add(1)
			return
		}
	}
}

func reasonCounts(counters []atomic.Uint64, reasons []reason) []metrics.Count {
	out := make([]metrics.Count, len(reasons))
	for i, r := range reasons {
		out[i] = metrics.Count{Reason: r.label, N: counters[i].Load()}
	}
	return out
}
