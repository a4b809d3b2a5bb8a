// Package logging connects the library and its dependencies to the user's slog.Handler.
//
// LogQueue calls the handler on a separate goroutine. The handler is user code: it may block on a full
// pipe or a broken network, or call back into the library. With LogQueue, it is safe to log while
// holding locks, and the main loops of Raft and memberlist never wait for the handler.
//
// NewHCLog, NewRaftLog and MemberlistLog adapt a slog.Logger to the logger types of dependencies. NewRaftLog also
// decides which of Raft's messages users see. Repeats limits the rate of recurring messages.
package base

import (
	"context"
	"log/slog"
	"sync"
	"time"
)

// MaxQueuedLogs is how many records are queued while the handler is busy. Further records are dropped,
// and a later record reports their number.
const MaxQueuedLogs = 1024

// LogQueue queues records for a handler. It preserves their order and their timestamps.
type LogQueue struct {
	handler slog.Handler
	wake    chan struct{} // cap 1: a record was queued, or Close was called
	done    chan struct{} // closed when run has returned

	mu      sync.Mutex // guards the fields below; the handler is never called under it
	queue   []entry
	dropped int // dropped records that are not reported yet
	closed  bool
}

// entry is a record with its handler, which may have been derived by WithAttrs or WithGroup.
type entry struct {
	to     slog.Handler
	record slog.Record
}

// NewLogQueue returns an LogQueue for h. The caller must call Close.
func NewLogQueue(h slog.Handler) *LogQueue {
	l := &LogQueue{handler: h, wake: make(chan struct{}, 1), done: make(chan struct{})}
	go l.run() // ends after Close, once the current call of the handler returns
	return l
}

// Logger returns a logger that queues its records. It does not wait for the handler's Handle
// method, but calls Enabled directly.
func (l *LogQueue) Logger() *slog.Logger { return slog.New(handler{l, l.handler}) }

// Close waits until all queued records are handled. After timeout it drops the rest and returns,
// possibly while one call of the handler is still running. Records logged after Close are dropped.
func (l *LogQueue) Close(timeout time.Duration) {
	l.mu.Lock()
	l.closed = true
	l.mu.Unlock()
	Wake(l.wake)
	t := time.NewTimer(timeout)
	defer t.Stop()
	select {
	case <-l.done:
		return
	case <-t.C:
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.queue, l.dropped = nil, 0
}

func (l *LogQueue) enqueue(to slog.Handler, r slog.Record) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.closed:
	case len(l.queue) >= MaxQueuedLogs:
		l.dropped++
	default:
		l.queue = append(l.queue, entry{to, r})
		Wake(l.wake)
	}
}

// run passes records to the handler until l is closed and the queue is empty.
func (l *LogQueue) run() {
	defer close(l.done)
	for range l.wake {
		for {
			s, ok, closed := l.next()
			if !ok && closed {
				return
			}
			if !ok {
				break
			}
			_ = s.to.Handle(context.Background(), s.record) // a logging error cannot be reported
		}
	}
}

// next removes and returns the oldest record. If the queue is empty, it returns a record that
// reports the dropped ones. ok is false if there are none of these either.
func (l *LogQueue) next() (s entry, ok, closed bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.queue) > 0 {
		s = l.queue[0]
		l.queue[0] = entry{}
		if l.queue = l.queue[1:]; len(l.queue) == 0 {
			l.queue = nil
		}
		return s, true, l.closed
	}
	if n := l.dropped; n > 0 {
		l.dropped = 0
		r := slog.NewRecord(time.Now(), slog.LevelWarn, "lines of this log are missing: the log handler was too slow", 0)
		r.AddAttrs(slog.Int("missing", n))
		return entry{l.handler, r}, true, l.closed
	}
	return entry{}, false, l.closed
}

// handler queues records in log for the handler to.
type handler struct {
	log *LogQueue
	to  slog.Handler
}

var _ slog.Handler = handler{}

func (h handler) Enabled(ctx context.Context, level slog.Level) bool { return h.to.Enabled(ctx, level) }

func (h handler) Handle(_ context.Context, r slog.Record) error {
	h.log.enqueue(h.to, r.Clone())
	return nil
}

func (h handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return handler{h.log, h.to.WithAttrs(attrs)}
}

func (h handler) WithGroup(name string) slog.Handler { return handler{h.log, h.to.WithGroup(name)} }
