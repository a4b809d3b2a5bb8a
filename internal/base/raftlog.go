package base

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"
)

// NewRaftLog returns the logger for Raft. Raft warns about routine events such as elections, so we
// log its messages at debug level. Its errors become rate-limited warnings, except for two kinds
// that stay at debug level:
//
//   - Routine errors, such as a failed call to another server. This library reports missing servers
//     itself.
//   - Errors that contain the message of one of the given known errors, which were either already
//     logged or are part of an orderly shutdown.
//
// If l is nil, nothing is logged.
func NewRaftLog(l *slog.Logger, known ...error) hclog.Logger {
	if l == nil {
		return hclog.NewNullLogger()
	}
	// Level Off only disables hclog's own output. A registered sink still receives every message,
	// unformatted.
	intercept := hclog.NewInterceptLogger(&hclog.LoggerOptions{Level: hclog.Off, Output: io.Discard})
	intercept.RegisterSink(&raftSink{to: l.Handler(), known: known})
	return intercept
}

// raftAdvice is appended to every Raft warning. Errors about other servers stay at debug level, so
// the usual cause is the local disk. Fixing it is urgent: while snapshots fail, the log grows until
// the disk is full and the process stops.
const raftAdvice = "; if this persists, check the DataDir disk promptly, since it is usually full or read-only"

// raftSink passes Raft's messages to a handler.
type raftSink struct {
	to      slog.Handler
	known   []error
	repeats LogLimiter // keyed by message text, which is constant in Raft's log calls
}

// Accept implements hclog.SinkAdapter. It formats nothing at a disabled level.
func (s *raftSink) Accept(_ string, level hclog.Level, msg string, args ...any) {
	ctx := context.Background()
	mayWarn := level == hclog.Error && s.to.Enabled(ctx, slog.LevelWarn)
	debug := s.to.Enabled(ctx, slog.LevelDebug)
	if !mayWarn && !debug {
		return
	}
	var pc [1]uintptr
	runtime.Callers(4, pc[:]) // skips Callers, Accept and two methods of the interceptor
	r := slog.NewRecord(time.Now(), slog.LevelDebug, msg, pc[0])
	attrs := raftAttrs(args)
	warns := false
	if mayWarn && s.needsAttention(msg, attrs) {
		warns = s.repeats.Allow(r.Time, msg)
	}
	if warns {
		r.Level, r.Message = slog.LevelWarn, "raft: "+msg+raftAdvice
	} else if !debug {
		return
	}
	r.AddAttrs(attrs...)
	_ = s.to.Handle(ctx, r) // a logging error cannot be reported
}

// needsAttention reports whether a Raft error deserves a warning, because it is neither routine nor
// one of the errors in s.known. It has to compare strings, because Raft's log messages have no
// codes. A wrong result only affects the log level.
func (s *raftSink) needsAttention(msg string, attrs []slog.Attr) bool {
	connectionBroke := msg == "failed to decode incoming command" || msg == "failed to flush response"
	if connectionBroke {
		return false
	}
	return !slices.ContainsFunc(attrs, func(a slog.Attr) bool { return isOrdinary(a) || s.isKnown(a) })
}

// isOrdinary reports whether an attribute marks an error as routine: either a call to another
// server failed, or a log entry was compacted into a snapshot. In the second case the follower
// simply receives the snapshot.
func isOrdinary(a slog.Attr) bool {
	namesServer := a.Key == "peer" || a.Key == "target"
	entryIsReplaced := a.Key == "error" && a.Value.String() == "log not found"
	return namesServer || entryIsReplaced
}

// isKnown reports whether an attribute contains the message of a known error.
func (s *raftSink) isKnown(a slog.Attr) bool {
	return slices.ContainsFunc(s.known, func(err error) bool { return strings.Contains(a.Value.String(), err.Error()) })
}

// raftAttrs pairs up hclog's alternating keys and values. It formats errors and Stringers
// immediately, because Raft may have changed them by the time the handler runs.
func raftAttrs(args []any) (attrs []slog.Attr) {
	for pair := range slices.Chunk(args, 2) {
		key, value := hclog.MissingKey, pair[len(pair)-1]
		if len(pair) == 2 {
			key = fmt.Sprint(pair[0])
		}
		switch v := value.(type) {
		case hclog.Format: // hclog.Fmt puts the format first
			value = fmt.Sprintf(fmt.Sprint(v[0]), v[1:]...)
		case error:
			value = v.Error()
		case fmt.Stringer:
			value = v.String()
		}
		attrs = append(attrs, slog.Any(key, value))
	}
	return attrs
}
