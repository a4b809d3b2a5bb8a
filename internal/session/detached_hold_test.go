package session

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/wire"
)

// These tests cover holders that ignore Done, for whom only the leader's timer counts.

func openManualInVirtualTime(t *testing.T) (*Manager, *manual) {
	link := &manual{instant: instant{done: make(chan struct{})}, sent: make(chan wire.Op, 64)}
	cfg := instantConfig(link, &link.instant, time.Minute)
	cfg.Clock = base.MonotonicClock()
	m, err := Open(bg, cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(m.Close)
	return m, link
}

func TestSlowConfirmationRestartsTheTimer(t *testing.T) {
	for _, c := range []struct {
		name   string
		limit  time.Duration
		delays []time.Duration // of each confirmation that Lock must wait for
	}{
		{"fast", 8 * time.Second, []time.Duration{700 * time.Millisecond}},
		{"one stall", 8 * time.Second, []time.Duration{5 * time.Second, 0}},
		{"always slow", 8 * time.Second, []time.Duration{time.Second, time.Second, time.Second}},
		{"a short limit", 100 * time.Millisecond, []time.Duration{50 * time.Millisecond}},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m, link := openManualInVirtualTime(t)
				locked := make(chan *Grant, 1)
				go func() { locked <- mustRequest(t, m, detach(c.limit, of("k"))) }()
				seq := link.wait(t, wire.OpRequest, 0).Seq
				link.sink.Outcomes(1, []wire.Outcome{{Kind: wire.OutGranted, Seq: seq, Fence: 7}})
				var lastSent time.Time
				for _, delay := range c.delays {
					op := link.wait(t, wire.OpSetTimeLimit, seq)
					lastSent = time.Now()
					time.Sleep(delay)
					if len(locked) > 0 {
						t.Fatal("Lock returned before its last timer was confirmed")
					}
					link.sink.Outcomes(1, []wire.Outcome{{Kind: wire.OutUpdated, Seq: seq, Fence: op.Options.Revision}})
				}
				synctest.Wait()
				if len(locked) == 0 {
					t.Fatalf("Lock has not returned after %d confirmations", len(c.delays))
				}
				<-(<-locked).Done()
				if got, want := time.Since(lastSent), c.limit/5*4; got != want {
					t.Errorf("Done closed %v after the last timer was sent, want %v", got, want)
				}
			})
		})
	}
}

// The leader confirms the first timers after the given delays, and then stops responding.
func TestRestartBeforeADeadline(t *testing.T) {
	const limit = 8 * time.Second
	for _, c := range []struct {
		name    string
		timeout time.Duration
		delays  []time.Duration
		want    error
	}{
		{"near deadline", 3 * time.Second, []time.Duration{time.Second}, nil},
		{"near deadline after a restart", 3500 * time.Millisecond, []time.Duration{time.Second, time.Second}, nil},
		{"four fifths remain", 2 * time.Second, []time.Duration{limit / 5}, nil},
		{"just under four fifths remain", 2 * time.Second, []time.Duration{limit/5 + time.Millisecond}, context.DeadlineExceeded},
		{"stall, then a fast restart", 5500 * time.Millisecond, []time.Duration{5 * time.Second, 0}, nil},
		{"stall, then no reply", 5500 * time.Millisecond, []time.Duration{5 * time.Second}, context.DeadlineExceeded},
		{"distant deadline, then no reply", 3*time.Second + time.Millisecond, []time.Duration{time.Second}, context.DeadlineExceeded},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m, link := openManualInVirtualTime(t)
				ctx, cancel := context.WithTimeout(bg, c.timeout)
				defer cancel()
				result := make(chan error, 1)
				go func() {
					_, err := m.Lock(ctx, detach(limit, of("k")))
					result <- err
				}()
				seq := link.wait(t, wire.OpRequest, 0).Seq
				link.sink.Outcomes(1, []wire.Outcome{{Kind: wire.OutGranted, Seq: seq, Fence: 7}})
				for _, delay := range c.delays {
					op := link.wait(t, wire.OpSetTimeLimit, seq)
					time.Sleep(delay)
					link.sink.Outcomes(1, []wire.Outcome{{Kind: wire.OutUpdated, Seq: seq, Fence: op.Options.Revision}})
				}
				if err := <-result; !errors.Is(err, c.want) {
					t.Fatalf("Lock() = %v, want %v", err, c.want)
				}
				synctest.Wait()
				var unanswered, want []wire.OpKind
				for len(link.sent) > 0 {
					unanswered = append(unanswered, (<-link.sent).Kind)
				}
				if c.want != nil {
					want = []wire.OpKind{wire.OpSetTimeLimit, wire.OpFinish}
				}
				if !slices.Equal(unanswered, want) {
					t.Errorf("got operations %v in flight after Lock, want %v", unanswered, want)
				}
			})
		})
	}
}

// A copy of the request can reach the log long after the grant, through an old link.
func TestLateDuplicateDoesNotReleaseADetachedLock(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, c *cluster) {
		a, b := c.member("a", ttl), c.member("b", ttl)
		defer a.Close()
		defer b.Close()
		began := time.Now()
		g := mustRequest(t, a, detach(10*ttl, of("k")))
		next := expectNext(t, c, b, g)
		<-g.Done()
		session := a.Session()
		c.mu.Lock()
		duplicate := wire.Op{Kind: wire.OpRequest, Seq: g.seq, Options: &wire.RequestOptions{Keys: []string{"k"}}}
		c.Submit(session, []wire.Op{duplicate}, c.linkOf(session))
		c.mu.Unlock()
		<-next
		if got := time.Since(began); got < 10*ttl {
			t.Errorf("the next waiter got the key after %v, want at least %v", got, 10*ttl)
		}
	})
}

// A program may exit as soon as Unlock reports a lost lock, so the key must be free by then.
func TestUnlockOfLostDetachedWaitsForTheRelease(t *testing.T) {
	for name, lose := range map[string]func(c *cluster, m *Manager, g *Grant){
		"expired": func(_ *cluster, _ *Manager, g *Grant) { <-g.Done() },
		"after a partition": func(c *cluster, m *Manager, _ *Grant) {
			back := c.partition(m)
			time.Sleep(2 * ttl)
			back()
			time.Sleep(2 * ttl)
		},
		"right after a pause": func(_ *cluster, m *Manager, _ *Grant) {
			m.mu.Lock()
			defer m.mu.Unlock()
			m.loseLocked("the process was paused")
		},
	} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T, c *cluster) {
				a := c.member("a", ttl)
				defer a.Close()
				c.mu.Lock()
				c.delay = ttl / 100
				c.mu.Unlock()
				g := mustRequest(t, a, detach(100*ttl, of("k")))
				lose(c, a, g)
				wantErr(t, g.Finish(bg), base.ErrNotHeld, g.Err())
				if holders := c.holders("k"); len(holders) > 0 {
					t.Errorf("got holders %+v after Unlock, want none", holders)
				}
			})
		})
	}
}

func TestUnlockOfLostDetachedWaitsBriefly(t *testing.T) {
	const longTTL = time.Minute // keeps the session and the link alive
	for _, test := range []struct {
		name               string
		async, partitioned bool
		timeout, want      time.Duration
	}{
		{name: "unresponsive leader", timeout: time.Hour, want: returnWait},
		{name: "deadline", timeout: time.Second, want: time.Second},
		{name: "AsyncUnlock", async: true, timeout: time.Hour},
		{name: "partition", partitioned: true, timeout: time.Hour},
	} {
		t.Run(test.name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T, c *cluster) {
				a := c.member("a", longTTL)
				defer a.Close()
				r := detach(5*time.Second, of("k"))
				r.Async = test.async
				g := mustRequest(t, a, r)
				if test.partitioned {
					defer c.partition(a)()
				}
				<-g.Done()
				c.depose(true)
				ctx, cancel := context.WithTimeout(bg, test.timeout)
				defer cancel()
				began := time.Now()
				wantErr(t, g.Release(ctx), base.ErrNotHeld, base.ErrExpired)
				if got := time.Since(began); got != test.want {
					t.Errorf("Unlock took %v, want %v", got, test.want)
				}
			})
		})
	}
}

func TestLeaveWhileUnlockWaitsForALostDetached(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, c *cluster) {
		a := c.member("a", ttl)
		defer a.Close()
		g := mustRequest(t, a, detach(100*ttl, of("k")))
		<-g.Done()
		c.depose(false)
		synctest.Wait() // until the link is gone, so that the release can't be sent yet
		unlocked := make(chan error, 1)
		go func() { unlocked <- g.Release(bg) }()
		synctest.Wait()
		time.AfterFunc(ttl/10, c.elect)
		if err := a.CloseSession(bg); err != nil {
			t.Error(err)
		}
		wantErr(t, <-unlocked, base.ErrNotHeld, base.ErrExpired)
		if holders := c.holders("k"); len(holders) > 0 {
			t.Errorf("got holders %+v after Leave, want none", holders)
		}
	})
}
