package base

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/slogtest"
	"testing/synctest"
	"time"

	"github.com/godistlock/distlock/internal/sim/virtualtime"
)

// gate is a writer that waits until it is open.
type gate struct {
	open chan struct{}
	mu   sync.Mutex // guards text
	text bytes.Buffer
}

func newGate() *gate { return &gate{open: make(chan struct{})} }

func (g *gate) Write(p []byte) (int, error) {
	<-g.open
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.text.Write(p)
}

func (g *gate) lines() []string {
	g.mu.Lock()
	defer g.mu.Unlock()
	return strings.Split(strings.TrimSuffix(g.text.String(), "\n"), "\n")
}

// plain returns a text handler that omits the time.
func plain(w io.Writer) slog.Handler {
	return slog.NewTextHandler(w, &slog.HandlerOptions{ReplaceAttr: func(groups []string, a slog.Attr) slog.Attr {
		if len(groups) == 0 && a.Key == slog.TimeKey {
			return slog.Attr{}
		}
		return a
	}})
}

// Logging does not wait for a blocked handler. When the handler resumes, it gets the queued records
// in order, and then the number of dropped ones.
func TestLoggingDoesNotWaitForTheHandler(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		g := newGate()
		l := NewLogQueue(nil, plain(g))
		log := l.Logger()
		const more = 7
		for i := range 1 + maxQueuedLogs { // the first is in the handler, which blocks
			log.Info("said", "i", i)
			synctest.Wait()
		}
		for range more {
			log.Info("dropped")
		}
		close(g.open)
		synctest.Wait()
		log.With("a", 1).WithGroup("g").Info("after", "b", 2)
		l.Close(time.Second)
		got := g.lines()
		if len(got) != maxQueuedLogs+3 {
			t.Fatalf("%d lines", len(got))
		}
		for i := range 1 + maxQueuedLogs {
			if want := fmt.Sprintf("level=INFO msg=said i=%d", i); got[i] != want {
				t.Fatalf("line %d is %q, want %q", i, got[i], want)
			}
		}
		if last := got[1+maxQueuedLogs]; !strings.Contains(last, "level=WARN") || !strings.HasSuffix(last, fmt.Sprintf(" missing=%d", more)) {
			t.Errorf("of what was dropped it says %q", last)
		}
		if last := got[2+maxQueuedLogs]; last != "level=INFO msg=after a=1 g.b=2" {
			t.Errorf("with attributes and a group: %q", last)
		}
		log.Info("later")
		synctest.Wait()
		if n := len(g.lines()); n != maxQueuedLogs+3 {
			t.Error("what came after Close was said")
		}
	})
}

// Close waits for a working handler, and at most its timeout for a blocked one. A second Close does
// not wait longer.
func TestClose(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		g := newGate()
		l := NewLogQueue(nil, plain(g))
		for i := range 3 {
			l.Logger().Info("said", "i", i)
		}
		time.AfterFunc(time.Second, func() { close(g.open) })
		began := time.Now()
		l.Close(time.Minute)
		if took := time.Since(began); took != time.Second || len(g.lines()) != 3 {
			t.Errorf("after %s there are the lines %q", took, g.lines())
		}
		l.Close(time.Minute)

		g = newGate()
		l = NewLogQueue(nil, plain(g))
		for i := range 3 {
			l.Logger().Info("said", "i", i)
		}
		began = time.Now()
		l.Close(time.Second)
		if took := time.Since(began); took != time.Second {
			t.Errorf("it took %s", took)
		}
		close(g.open)
		synctest.Wait()
		if got := g.lines(); len(got) != 1 {
			t.Errorf("of what was given up it says %q", got)
		}
	})
}

// reentrantHandler logs and calls Close from within Handle.
type reentrantHandler struct {
	slog.Handler
	log **LogQueue
}

func (h reentrantHandler) Handle(ctx context.Context, r slog.Record) error {
	if r.Message == "ask" {
		(*h.log).Logger().Info("asked")
		(*h.log).Close(time.Second)
	}
	return h.Handler.Handle(ctx, r)
}

// A handler may log, and may even call Close.
func TestHandlerMayLogAndClose(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		g := newGate()
		close(g.open)
		var l *LogQueue
		l = NewLogQueue(nil, reentrantHandler{plain(g), &l})
		l.Logger().Info("ask")
		synctest.Wait()
		time.Sleep(2 * time.Second)
		if got := g.lines(); len(got) != 1 || !strings.Contains(got[0], "ask") {
			t.Errorf("it says %q", got)
		}
		l.Close(time.Second)
	})
}

func TestAsyncConformsToSlog(t *testing.T) {
	var b bytes.Buffer
	l := NewLogQueue(nil, slog.NewTextHandler(&b, nil))
	err := slogtest.TestHandler(l.Logger().Handler(), func() []map[string]any {
		l.Close(time.Minute)
		var all []map[string]any
		for line := range strings.Lines(b.String()) {
			all = append(all, parseLines(strings.TrimSuffix(line, "\n")))
		}
		return all
	})
	if err != nil {
		t.Error(err)
	}
}

// parseLines parses one line of a TextHandler. Dots in keys separate groups.
func parseLines(line string) map[string]any {
	top := map[string]any{}
	for field := range strings.FieldsSeq(line) {
		key, value, _ := strings.Cut(field, "=")
		m := top
		for {
			group, rest, ok := strings.Cut(key, ".")
			if !ok {
				break
			}
			if _, ok := m[group].(map[string]any); !ok {
				m[group] = map[string]any{}
			}
			m, key = m[group].(map[string]any), rest
		}
		m[key] = value
	}
	return top
}
