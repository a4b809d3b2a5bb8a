package base

import (
	"context"
	"log/slog"
	"sync"
	"time"
)

// maxQueuedLogs is how many records can be queued while the handler is busy. Any more are dropped,
// and a later record reports how many.
const maxQueuedLogs = 1024

// LogQueue queues records for a handler. It preserves their order and their timestamps.
type LogQueue struct {
	spawner *Spawner
	handler slog.Handler
	wake    chan struct{} // signaled when a record is queued or Close is called; capacity 1
	done    chan struct{} // closed when run has returned

	mu      sync.Mutex // guards the fields below; the handler is never called under it
	queue   []queuedRecord
	dropped int // dropped records not yet reported
	closed  bool
}

// queuedRecord is a record with its handler, which may have been derived by WithAttrs or WithGroup.
type queuedRecord struct {
	to     slog.Handler
	record slog.Record
}

// NewLogQueue returns a LogQueue for h. The caller must call Close.
func NewLogQueue(spawner *Spawner, h slog.Handler) *LogQueue {
	l := &LogQueue{spawner: spawner, handler: h, wake: make(chan struct{}, 1), done: make(chan struct{})}
	spawner.Go(l.run) // exits after Close, once the current handler call returns
	return l
}

// Logger returns a logger that queues its records. It does not wait for the handler's Handle
// method, but calls Enabled directly.
func (l *LogQueue) Logger() *slog.Logger { return slog.New(queueHandler{l, l.handler}) }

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
	case len(l.queue) >= maxQueuedLogs:
		l.dropped++
	default:
		l.queue = append(l.queue, queuedRecord{to, r})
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
			l.handle(s)
		}
	}
}

// handle passes one record to its handler. The queue survives a handler panic, so that we can still
// log why the Cluster is stopping.
func (l *LogQueue) handle(s queuedRecord) {
	defer l.spawner.Catch(nil)
	_ = s.to.Handle(context.Background(), s.record) // a logging error cannot be reported
}

// next removes and returns the oldest record. If the queue is empty but records were dropped, it
// returns a warning with the number dropped. ok is false if there is nothing to return.
func (l *LogQueue) next() (s queuedRecord, ok, closed bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.queue) > 0 {
		s = l.queue[0]
		l.queue[0] = queuedRecord{}
		l.queue = l.queue[1:]
		if len(l.queue) == 0 {
			l.queue = nil // frees the array
		}
		return s, true, l.closed
	}
	if n := l.dropped; n > 0 {
		l.dropped = 0
		r := slog.NewRecord(time.Now(), slog.LevelWarn, "lines of this log are missing: the log handler was too slow; "+
			"use a faster handler for Config.Logger, or raise its level", 0)
		r.AddAttrs(slog.Int("missing", n))
		return queuedRecord{l.handler, r}, true, l.closed
	}
	return queuedRecord{}, false, l.closed
}

// queueHandler is a slog.Handler that adds records to a LogQueue, which later delivers them to the
// wrapped handler.
type queueHandler struct {
	log *LogQueue
	to  slog.Handler
}

var _ slog.Handler = queueHandler{}

func (h queueHandler) Enabled(ctx context.Context, level slog.Level) bool {
	defer h.log.spawner.Catch(nil) // Raft and memberlist log on their own goroutines
	return h.to.Enabled(ctx, level)
}

func (h queueHandler) Handle(_ context.Context, r slog.Record) error {
	h.log.enqueue(h.to, r.Clone())
	return nil
}

func (h queueHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return queueHandler{h.log, h.to.WithAttrs(attrs)}
}

func (h queueHandler) WithGroup(name string) slog.Handler {
	return queueHandler{h.log, h.to.WithGroup(name)}
}
