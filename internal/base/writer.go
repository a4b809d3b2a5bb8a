package base

import (
	"context"
	"io"
	"log/slog"
	"runtime"
	"strings"
	"time"
)

// MemberlistLog returns a writer for log lines that begin with their level, such as "[WARN] memberlist:
// …". Each Write must be one line, as with log.Logger. Lines without a level are logged at info
// level. If l is nil, nothing is logged.
func MemberlistLog(l *slog.Logger) io.Writer {
	if l == nil {
		return io.Discard
	}
	to := l.Handler()
	return writer(func(line string) {
		level, text := parse(line)
		if slevel := slogLevel(level); to.Enabled(context.Background(), slevel) {
			write(to, slevel, text, nil)
		}
	})
}

// writer is a function that Write calls for every non-empty line.
type writer func(line string)

func (w writer) Write(p []byte) (int, error) {
	if line := strings.TrimRight(string(p), " \t\r\n"); line != "" {
		w(line)
	}
	return len(p), nil
}

// write hands one record to the handler.
func write(to slog.Handler, level slog.Level, msg string, attrs []slog.Attr) {
	var pc [1]uintptr
	runtime.Callers(4, pc[:]) // skips Callers, write, Log, and Info or a similar method
	r := slog.NewRecord(time.Now(), level, msg, pc[0])
	r.AddAttrs(attrs...)
	_ = to.Handle(context.Background(), r) // a logging error cannot be reported
}
