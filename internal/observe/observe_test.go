package observe

import (
	"context"
	"log/slog"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/godistlock/distlock/internal/base"
)

// onEvent receives "W" for Waited and "H" for Held.
type onEvent func(event string)

func (f onEvent) Waited(context.Context, *Call) { f("W") }
func (f onEvent) Held(context.Context, *Call)   { f("H") }

func grant(r *Registry) *Call {
	c := r.Begin(context.Background(), "k")
	c.Fence = 1
	r.End(c, new(error))
	return c
}

func TestHeldFollowsWaitedIfTheLockIsLostAtOnce(t *testing.T) {
	var r Registry
	got := ""
	r.Add(onEvent(func(e string) { got += e }))
	c := r.Begin(t.Context(), "k")
	c.Fence = 1
	c.Ended(0, base.ErrForced, false)
	r.Flush()
	r.End(c, new(error))
	c.AfterUnlock()
	if got != "WH" {
		t.Errorf("got %q", got)
	}
}

func TestObserversSeeOnlyCallsBetweenAddAndStop(t *testing.T) {
	var r Registry
	got := ""
	add := func(name string) func() { return r.Add(onEvent(func(e string) { got += name + e + " " })) }
	stopA, stopB := add("a"), add("b")
	c := grant(&r)
	stopC := add("c")
	stopA()
	stopA()
	c.Ended(0, base.ErrUnlocked, true)
	c.AfterUnlock()
	c.AfterUnlock()
	if got != "aW bW bH " {
		t.Errorf("got %q", got)
	}
	stopB()
	stopC()
	if r.Begin(t.Context(), "k") != nil {
		t.Error("there is a Call without an observer")
	}
}

func TestBlockedObserverCostsBoundedTimeAndMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r Registry
		unblock := make(chan struct{})
		defer close(unblock)
		r.Add(onEvent(func(e string) {
			if e == "H" {
				<-unblock
			}
		}))
		grant(&r).Ended(0, base.ErrForced, false)
		began := time.Now()
		if r.Flush(); time.Since(began) != time.Second {
			t.Errorf("Flush took %v", time.Since(began))
		}
		synctest.Wait()
		r.lost = make([]*Call, maxLost-1, maxLost+1)
		for range 2 {
			if grant(&r).Ended(0, base.ErrForced, false); len(r.lost) != maxLost {
				t.Errorf("the queue has %d locks", len(r.lost))
			}
		}
		r.lost = nil
	})
}

func FuzzBehind(f *testing.F) {
	for text, want := range map[string]string{
		`held by "a\"b" (fence 1), 0 ahead in the queue`: `a"b`,
		`"held by \"x\"": held by "a" (fence 1)`:         "a",
		`"held by \"x\"": held detached (fence 1)`:       "",
		`held by "truncat`:                               "",
		``:                                               "",
	} {
		if got := (&Call{Blocker: text}).Behind(); got != want {
			f.Errorf("%s: got %q, want %q", text, got, want)
		}
		f.Add(text)
	}
	f.Fuzz(func(_ *testing.T, text string) { (&Call{Blocker: text}).Behind() })
}

func TestPanicOfAnObserverIsLoggedAndSparesTheOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		r, got := Registry{Logger: slog.New(slog.NewTextHandler(&log, nil))}, ""
		r.Add(onEvent(func(string) { panic("broken") }))
		r.Add(onEvent(func(e string) { got += e }))
		grant(&r).Ended(0, base.ErrForced, false)
		if r.Flush(); got != "WH" || strings.Count(log.String(), "broken") != 2 {
			t.Errorf("got %q and the log %s", got, &log)
		}
	})
}

func TestReportsContinueAfterGoexitInHeld(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r Registry
		held := 0
		r.Add(onEvent(func(e string) {
			if e == "H" {
				held++
				runtime.Goexit()
			}
		}))
		for range 3 {
			grant(&r).Ended(0, base.ErrForced, false)
		}
		if r.Flush(); held != 3 {
			t.Errorf("Held ran %d times, want 3", held)
		}
	})
}
