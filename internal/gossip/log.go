package gossip

import (
	"bytes"
	"log/slog"
	"sync"
	"time"

	"github.com/godistlock/distlock/internal/base"
)

// logWriter receives memberlist's log lines ("[LEVEL] text") and logs them at debug level. A peer
// that does not reply is an error for memberlist, but an ordinary event in a cluster. Only blocked
// UDP is a warning, because it persists and an operator can fix it.
type logWriter struct {
	to *slog.Logger

	mu       sync.Mutex // guards the fields below
	failures int        // probes that failed only over UDP, at most a minute apart
	failedAt time.Time
	udp      base.Repeats
}

// udpBlocked is in memberlist's line for each probe that fails by UDP and succeeds by TCP.
var udpBlocked = []byte("UDP probes failed")

func (w *logWriter) Write(p []byte) (int, error) {
	text := bytes.TrimSpace(p)
	if bytes.Contains(text, udpBlocked) && w.udpDue() {
		w.to.Warn("UDP is blocked between some processes: they hear of changes later, and locks work; let UDP through on the same port as TCP",
			"reason", string(text))
		return len(p), nil
	}
	w.to.Debug(string(text))
	return len(p), nil
}

// udpFailures is how many probes must fail before the warning. A single probe can also fail when a
// partition or a pause ends.
const udpFailures = 5

// udpDue counts a failed probe, and reports whether to warn.
func (w *logWriter) udpDue() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	now := time.Now()
	if now.Sub(w.failedAt) > time.Minute {
		w.failures = 0
	}
	w.failures, w.failedAt = w.failures+1, now
	return w.failures >= udpFailures && w.udp.Due(now)
}

// everyMinute limits each kind of log line to one per minute.
type everyMinute struct {
	mu   sync.Mutex
	last map[string]time.Time // bounded by the number of kinds, which are constants
}

func (e *everyMinute) due(kind string) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	now := time.Now()
	if t, ok := e.last[kind]; ok && now.Sub(t) < time.Minute {
		return false
	}
	if e.last == nil {
		e.last = map[string]time.Time{}
	}
	e.last[kind] = now
	return true
}
