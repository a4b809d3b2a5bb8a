package base

import (
	"context"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
)

// NewRaftLog returns the logger for Raft. Raft warns of ordinary events, such as elections, so its
// messages become debug messages. An error becomes a warning, at most once a minute, with two
// exceptions. Ordinary errors stay at debug level, because this library reports missing servers
// itself. So do errors that contain the text of known, because they were logged before. If l is
// nil, nothing is logged.
func NewRaftLog(l *slog.Logger, known error) hclog.Logger {
	if l == nil {
		return NewHCLog(nil)
	}
	return NewHCLog(slog.New(raftHandler{l.Handler(), &raftErrors{known: known, logged: make(map[string]time.Time)}}))
}

// raftHandler chooses the level of Raft's records.
type raftHandler struct {
	next   slog.Handler
	errors *raftErrors
}

// raftErrors remembers when Raft's errors were logged.
type raftErrors struct {
	known  error
	mu     sync.Mutex           // guards logged
	logged map[string]time.Time // by text; Raft's texts are constants
}

func (e *raftErrors) due(text string) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	now := time.Now()
	if last, ok := e.logged[text]; ok && now.Sub(last) < time.Minute {
		return false
	}
	e.logged[text] = now
	return true
}

// knows reports whether r has an error that was logged before.
func (e *raftErrors) knows(r slog.Record) (found bool) {
	r.Attrs(func(a slog.Attr) bool {
		found = e.known != nil && strings.Contains(a.Value.String(), e.known.Error())
		return !found
	})
	return found
}

func (h raftHandler) Enabled(ctx context.Context, level slog.Level) bool {
	if level >= slog.LevelError {
		return h.next.Enabled(ctx, slog.LevelWarn)
	}
	return h.next.Enabled(ctx, min(level, slog.LevelDebug))
}

func (h raftHandler) Handle(ctx context.Context, r slog.Record) error {
	if r.Level >= slog.LevelError && !isOrdinary(r) && !h.errors.knows(r) && h.errors.due(r.Message) {
		r.Level, r.Message = slog.LevelWarn, "raft: "+r.Message
	} else {
		r.Level = min(r.Level, slog.LevelDebug)
	}
	if !h.next.Enabled(ctx, r.Level) {
		return nil
	}
	return h.next.Handle(ctx, r)
}

// isOrdinary reports whether r is about a call from or to another server, or about a log entry that
// a snapshot has replaced: the follower then gets the snapshot.
func isOrdinary(r slog.Record) (found bool) {
	switch r.Message {
	case "failed to decode incoming command", "failed to flush response": // the connection broke
		return true
	}
	r.Attrs(func(a slog.Attr) bool {
		found = a.Key == "peer" || a.Key == "target" || a.Key == "error" && a.Value.String() == "log not found"
		return !found
	})
	return found
}

func (h raftHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return raftHandler{h.next.WithAttrs(attrs), h.errors}
}

func (h raftHandler) WithGroup(name string) slog.Handler {
	return raftHandler{h.next.WithGroup(name), h.errors}
}
