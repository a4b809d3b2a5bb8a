package session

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

// onReport receives "W" for Waited and "H" for Held.
type onReport func(report string)

func (f onReport) Waited(context.Context, *Call) { f("W") }
func (f onReport) Held(context.Context, *Call)   { f("H") }

func grantedCall(r *Observers) *Call {
	c := r.Begin(context.Background(), "k")
	c.Fence = 1
	r.End(c, new(error))
	return c
}

func TestHeldFollowsWaitedIfTheLockIsLostAtOnce(t *testing.T) {
	var r Observers
	got := ""
	r.Add(onReport(func(e string) { got += e }))
	c := r.Begin(t.Context(), "k")
	c.Fence = 1
	c.ended(0, base.ErrForced, false)
	r.Flush()
	r.End(c, new(error))
	c.afterUnlock()
	if got != "WH" {
		t.Errorf("got %q", got)
	}
}

func TestObserversSeeOnlyCallsBetweenAddAndStop(t *testing.T) {
	var r Observers
	got := ""
	add := func(name string) func() { return r.Add(onReport(func(e string) { got += name + e + " " })) }
	stopA, stopB := add("a"), add("b")
	c := grantedCall(&r)
	stopC := add("c")
	stopA()
	stopA()
	c.ended(0, base.ErrUnlocked, true)
	c.afterUnlock()
	c.afterUnlock()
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
		var r Observers
		unblock := make(chan struct{})
		defer close(unblock)
		r.Add(onReport(func(e string) {
			if e == "H" {
				<-unblock
			}
		}))
		grantedCall(&r).ended(0, base.ErrForced, false)
		began := time.Now()
		if r.Flush(); time.Since(began) != time.Second {
			t.Errorf("Flush took %v", time.Since(began))
		}
		synctest.Wait()
		r.lost = make([]*Call, maxLost-1, maxLost+1)
		for range 2 {
			if grantedCall(&r).ended(0, base.ErrForced, false); len(r.lost) != maxLost {
				t.Errorf("the queue has %d locks", len(r.lost))
			}
		}
		r.lost = nil
	})
}

// The outcomes come from the real state machine. The test passes with any wording of their texts.
func TestObserverLearnsWhichProcessBlocks(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, c *cluster) {
		const name = `web "1"`
		a, b := c.member(name, ttl), c.member("b", ttl)
		defer a.Close()
		defer b.Close()
		mustLock(t, a, "k")
		mustRequest(t, a, detach(ttl, of("detached")))
		for _, x := range []struct {
			Request
			want string
		}{
			{of("k"), name}, {try(of("k")), name}, {of("j", "k"), name}, {try(of("j", "k")), name},
			{of("detached"), ""}, {try(of("detached")), ""},
		} {
			x.Call = new(Call)
			ctx, cancel := context.WithTimeout(bg, 10*time.Millisecond)
			_, err := b.Lock(ctx, x.Request)
			cancel()
			if got := x.Call.Behind; err == nil || got != x.want {
				t.Errorf("%q, try %v: behind %q, want %q; error: %v", x.Keys, x.Try, got, x.want, err)
			}
		}
	})
}

func FuzzHolderInText(f *testing.F) {
	for text, want := range map[string]string{
		`held by "a\"b" (fence 1), 0 ahead in the queue`: `a"b`,
		`"held by \"x\"": held by "a" (fence 1)`:         "a",
		`"held by \"x\"": held detached (fence 1)`:       "",
		`held by "truncat`:                               "",
		``:                                               "",
	} {
		if got := holderInText(text); got != want {
			f.Errorf("%s: got %q, want %q", text, got, want)
		}
		f.Add(text)
	}
	f.Fuzz(func(_ *testing.T, text string) { holderInText(text) })
}

func TestPanicOfAnObserverIsLoggedAndSparesTheOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		r := Observers{Logger: slog.New(slog.NewTextHandler(&log, nil))}
		got := ""
		r.Add(onReport(func(string) { panic("broken") }))
		r.Add(onReport(func(e string) { got += e }))
		grantedCall(&r).ended(0, base.ErrForced, false)
		if r.Flush(); got != "WH" || strings.Count(log.String(), "broken") != 2 {
			t.Errorf("got %q and the log %s", got, &log)
		}
	})
}

func TestReportsContinueAfterGoexitInHeld(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r Observers
		held := 0
		r.Add(onReport(func(e string) {
			if e == "H" {
				held++
				runtime.Goexit()
			}
		}))
		for range 3 {
			grantedCall(&r).ended(0, base.ErrForced, false)
		}
		if r.Flush(); held != 3 {
			t.Errorf("Held ran %d times, want 3", held)
		}
	})
}
