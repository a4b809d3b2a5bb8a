package session

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/godistlock/distlock/internal/base"
)

func detach(d time.Duration, r Request) Request {
	r.Detached = d
	return r
}

// expectNext lets b wait for "k" and returns a channel that receives b's grant. The test fails if b
// gets the key before g's Done is closed.
func expectNext(t *testing.T, c *cluster, b *Manager, g *Grant) chan *Grant {
	c.mu.Lock()
	c.granting = func(_ string, _, fence uint64) {
		if fence != g.Fence() && rawErr(g) == nil {
			t.Error("the next waiter got the key before Done was closed")
		}
	}
	c.mu.Unlock()
	next := make(chan *Grant, 1)
	go func() { next <- mustLock(t, b, "k") }()
	synctest.Wait()
	return next
}

func TestDetachedGrantEndsAtItsTimeLimit(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, c *cluster) {
		a, b := c.member("a", ttl), c.member("b", ttl)
		defer a.Close()
		defer b.Close()
		r := detach(10*ttl, of("k"))
		r.Cooldown = ttl
		g := mustRequest(t, a, r)
		if err := a.Drain(bg); err != nil || a.Held() != 1 {
			t.Error("drain:", err, a.Held())
		}
		began := time.Now()
		next := expectNext(t, c, b, g)
		<-g.Done()
		if d := time.Since(began); d != 8*ttl || g.Err() != base.ErrExpired {
			t.Error("expired after", d, g.Err())
		}
		h := <-next
		if d := time.Since(began); d < 11*ttl || d > 11*ttl+ttl/10 {
			t.Error("the next waiter got the key after", d)
		}
		wantErr(t, g.Release(bg), base.ErrNotHeld, base.ErrExpired)
		if err := h.Release(bg); err != nil {
			t.Error(err)
		}
		if err := mustRequest(t, a, r).Release(bg); err != nil {
			t.Error(err)
		}
		// An Unlock after Done has closed frees the key before the time limit.
		g = mustRequest(t, a, r)
		began = time.Now()
		<-g.Done()
		wantErr(t, g.Release(bg), base.ErrNotHeld, base.ErrExpired)
		mustLock(t, b, "k").Release(bg)
		if d := time.Since(began); d > 8*ttl+ttl/10 {
			t.Error("free after", d)
		}
		wantNothingLeft(t, c, a, b)
	})
}

// A detached grant belongs to its session until Lock returns. So a process that dies while it waits
// leaves nothing, also if it was granted the key meanwhile.
func TestProcessDiesBeforeDetached(t *testing.T) {
	for _, granted := range []bool{false, true} {
		inVirtualTime(t, func(t *testing.T, c *cluster) {
			a, b := c.member("a", ttl), c.member("b", ttl)
			defer b.Close()
			held := mustLock(t, b, "k")
			go a.Lock(bg, detach(1000*ttl, of("k")))
			synctest.Wait()
			if granted {
				session := a.Session()
				c.mu.Lock()
				c.linkOf(session).deaf = true // the grant does not arrive
				c.mu.Unlock()
				held.Release(bg)
			}
			c.partition(a)
			a.Close()
			held.Release(bg)
			began := time.Now()
			mustLock(t, b, "k").Release(bg)
			if d := time.Since(began); d > ttl+ttl/10 {
				t.Error("free after", d)
			}
			wantNothingLeft(t, c, b)
		})
	}
}

// The session is lost after the grant and before Lock returns. Lock keeps waiting and gets the key
// again at once. The first grant does not stay until its time limit, and has no cooldown if it was
// already detached.
func TestSessionLostBeforeDetached(t *testing.T) {
	for _, when := range []string{"grant not heard", "time not sent", "time not answered", "cancelled"} {
		t.Run(when, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T, c *cluster) {
				a, b := c.member("a", ttl), c.member("b", 100*ttl)
				defer a.Close()
				defer b.Close()
				held := mustLock(t, b, "k")
				ctx, cancel := context.WithCancel(bg)
				defer cancel()
				type result struct {
					g   *Grant
					err error
				}
				got := make(chan result, 1)
				r := detach(1000*ttl, of("k"))
				if when == "time not answered" {
					r.Cooldown = 1000 * ttl
				}
				go func() {
					g, err := a.Lock(ctx, r)
					got <- result{g, err}
				}()
				synctest.Wait()
				session := a.Session()
				back := c.blockReconnect(a)
				c.mu.Lock()
				link := c.linkOf(session)
				c.granting = func(_ string, to, _ uint64) {
					switch {
					case to != session:
					case when == "grant not heard":
						link.deaf = true
					case when == "time not sent":
						link.hung = true
					default:
						link.left = 3 // OutGranted and OpSetTimeLimit pass; OutUpdated is lost
					}
				}
				c.mu.Unlock()
				held.Release(bg)
				synctest.Wait()
				if holders := c.holders("k"); len(holders) != 1 || holders[0].Session != session ||
					holders[0].Detached != (when == "time not answered" || when == "cancelled") {
					t.Fatalf("%s: got holders %+v, want one in session %v, detached only if cancelled or the time was not answered", when, holders, session)
				}
				if when == "cancelled" {
					cancel()
				}
				time.Sleep(2 * ttl)
				if a.Losses() != 1 || len(got) > 0 != (when == "cancelled") {
					t.Fatal("sessions lost:", a.Losses(), "returned:", len(got))
				}
				back()
				began := time.Now()
				res := <-got
				if when == "cancelled" {
					wantErr(t, res.err, context.Canceled)
				} else if res.err != nil || time.Since(began) > ttl/2 {
					t.Fatalf("got error %v after %v, want nil within %v", res.err, time.Since(began), ttl/2)
				} else if err := res.g.Release(bg); err != nil {
					t.Error(err)
				}
				mustLock(t, b, "k").Release(bg)
				if d := time.Since(began); d > ttl {
					t.Error("free after", d)
				}
				wantNothingLeft(t, c, a, b)
			})
		})
	}
}

// The leader has detached the grant, but the grant expires before the process gets the answer. Lock
// keeps waiting and gets a new grant.
func TestDetachedEndsBeforeLockReturns(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, c *cluster) {
		a := c.member("a", ttl)
		defer a.Close()
		synctest.Wait() // until the session is attached
		back := c.blockReconnect(a)
		session := a.Session()
		c.mu.Lock()
		link := c.linkOf(session)
		// OutGranted and OpSetTimeLimit pass; OutUpdated is lost.
		c.granting = func(string, uint64, uint64) { link.left = 3 }
		c.mu.Unlock()
		time.AfterFunc(ttl/4, back)
		g := mustRequest(t, a, detach(ttl/10, of("k")))
		if rawErr(g) != nil || c.granted() != 2 || a.Losses() > 0 {
			t.Errorf("%v, %d grants, %d sessions lost", rawErr(g), c.granted(), a.Losses())
		}
		wantNothingLeft(t, c, a)
	})
}

// A lost session closes Done, as for every lock. The grant stays at the leader, and any process can
// release or adopt it by its handle.
func TestDetachedOutlivesSession(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, c *cluster) {
		a, b := c.member("a", ttl), c.member("b", 30*ttl)
		defer a.Close()
		defer b.Close()
		for _, m := range []*Manager{a, b} {
			for _, adopted := range []bool{false, true} {
				g := mustRequest(t, a, detach(1000*ttl, of("k")))
				back := c.partition(a)
				time.Sleep(2 * ttl)
				if rawErr(g) != base.ErrSessionLost {
					t.Error("the session is lost, Done says", rawErr(g))
				}
				back()
				time.Sleep(ttl)
				if _, err := b.Lock(bg, try(of("k"))); !errors.Is(err, base.ErrHeld) {
					t.Error("free:", err)
				}
				if !adopted {
					if err := m.Release(bg, g.Handle()); err != nil {
						t.Error(err)
					}
					continue
				}
				h := adopt(t, m, g.Handle())
				// A late Unlock of the previous holder must not affect the adopter.
				wantErr(t, g.Release(bg), base.ErrNotHeld, base.ErrSessionLost)
				time.Sleep(ttl)
				if err := h.Err(); err != nil || h.Fence() <= g.Fence() {
					t.Error("adopted:", err, h.Fence(), g.Fence())
				}
				if err := h.Release(bg); err != nil {
					t.Error(err)
				}
			}
		}
		wantNothingLeft(t, c, a, b)
	})
}

// Unlock returns at the latest when the session is lost. The key is free as soon as there is a new
// session, before the time limit. No cooldown runs, because the holder has unlocked the grant.
func TestUnlockOfDetachedWithoutSession(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, c *cluster) {
		a, b := c.member("a", ttl), c.member("b", 100*ttl)
		defer a.Close()
		defer b.Close()
		for _, wait := range []time.Duration{0, 2 * ttl} { // delay before Unlock
			r := detach(1000*ttl, of("k"))
			r.Cooldown = 1000 * ttl
			g := mustRequest(t, a, r)
			back := c.partition(a)
			time.Sleep(wait)
			began := time.Now()
			wantErr(t, g.Release(bg), base.ErrNotHeld, base.ErrSessionLost)
			if d := time.Since(began); d > ttl {
				t.Error("Unlock took", d)
			}
			wantErr(t, g.Release(bg), base.ErrNotHeld, base.ErrSessionLost) // sends no second OpReturn
			drained := make(chan error, 1)
			go func() { drained <- a.Drain(bg) }()
			time.Sleep(3 * ttl)
			if len(drained) > 0 {
				t.Error("Drain does not wait for the release")
			}
			back()
			if err := <-drained; err != nil {
				t.Error(err)
			}
			if h, err := b.Lock(bg, try(of("k"))); err != nil {
				t.Error(err)
			} else {
				h.Release(bg)
			}
		}
		wantNothingLeft(t, c, a, b)
	})
}

// Without a leader, Unlock returns when its context ends. The release continues, and frees the key
// as soon as there is a leader.
func TestUnlockOfDetachedRespectsItsContext(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, c *cluster) {
		a, b := c.member("a", ttl), c.member("b", 100*ttl)
		defer a.Close()
		defer b.Close()
		g := mustRequest(t, a, detach(1000*ttl, of("k")))
		c.depose(false)
		ctx, cancel := context.WithTimeout(bg, ttl/10)
		defer cancel()
		began := time.Now()
		wantErr(t, g.Release(ctx), context.DeadlineExceeded, base.ErrNoQuorum)
		if d := time.Since(began); d > ttl/10 {
			t.Error("Unlock took", d)
		}
		c.elect()
		if err := g.Release(bg); err != nil { // waits for the same release
			t.Error(err)
		}
		mustLock(t, b, "k").Release(bg)
		if d := time.Since(began); d > ttl || a.Losses() > 0 {
			t.Error("free after", d, "sessions lost:", a.Losses())
		}
		wantNothingLeft(t, c, a, b)
	})
}

// The session is lost while Extend waits for its answer, and Unlock is called before Extend wakes.
func TestUnlockOfLostDetachedWhileExtendWaits(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, c *cluster) {
		a := c.member("a", ttl)
		defer a.Close()
		g := mustRequest(t, a, detach(1000*ttl, of("k")))
		back := c.partition(a)
		extended := make(chan error, 1)
		go func() { extended <- g.Extend(bg, 500*ttl) }()
		synctest.Wait()
		a.mu.Lock()
		a.loseLocked("a test says so")
		a.mu.Unlock()
		wantErr(t, g.Release(bg), base.ErrNotHeld, base.ErrSessionLost)
		wantErr(t, <-extended, base.ErrNotHeld, base.ErrSessionLost)
		back()
		wantNothingLeft(t, c, a)
	})
}

// The context of a Lock ends after the grant was detached, and the process leaves at once. The
// grant must not stay until its time limit.
func TestDrainWaitsForTheEndOfACancelledDetached(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, c *cluster) {
		a, b := c.member("a", ttl), c.member("b", ttl)
		defer a.Close()
		defer b.Close()
		synctest.Wait() // until both are attached
		back := c.blockReconnect(a)
		session := a.Session()
		c.mu.Lock()
		link := c.linkOf(session)
		// OutGranted and OpSetTimeLimit pass; OutUpdated is lost.
		c.granting = func(string, uint64, uint64) { link.left = 3 }
		c.mu.Unlock()
		ctx, cancel := context.WithTimeout(bg, ttl/10)
		defer cancel()
		_, err := a.Lock(ctx, detach(1000*ttl, of("k")))
		wantErr(t, err, context.DeadlineExceeded)
		if holders := c.holders("k"); len(holders) != 1 || !holders[0].Detached {
			t.Fatalf("got holders %+v, want one detached holder", holders)
		}
		time.AfterFunc(ttl/10, back)
		if err := a.Drain(bg); err != nil {
			t.Error(err)
		}
		if err := a.CloseSession(bg); err != nil {
			t.Error(err)
		}
		if h, err := b.Lock(bg, try(of("k"))); err != nil {
			t.Error(err)
		} else {
			h.Release(bg)
		}
		wantNothingLeft(t, c, b)
	})
}

func TestDetachedExtend(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, c *cluster) {
		a, b := c.member("a", ttl), c.member("b", ttl)
		defer a.Close()
		defer b.Close()
		g := mustRequest(t, a, detach(5*ttl, of("k")))
		began := time.Now()
		next := expectNext(t, c, b, g)
		for range 3 {
			time.Sleep(2 * ttl)
			if err := g.Extend(bg, 5*ttl); err != nil {
				t.Fatal(err)
			}
		}
		// While Extend is unanswered, the earlier deadline applies.
		time.Sleep(ttl)
		c.depose(false)
		ctx, cancel := context.WithTimeout(bg, ttl/10)
		wantErr(t, g.Extend(ctx, 50*ttl), context.DeadlineExceeded, base.ErrNoQuorum)
		cancel()
		g.m.mu.Lock()
		left := g.extras.deadline - a.cfg.Clock.Now()
		g.m.mu.Unlock()
		if left > 3*ttl {
			t.Error("the holder relies on an unconfirmed duration:", left)
		}
		c.elect()
		time.Sleep(ttl / 2)
		if err := g.Extend(bg, 5*ttl); err != nil {
			t.Fatal(err)
		}
		last := time.Now()
		<-g.Done()
		if d := time.Since(last); d != 4*ttl || time.Since(began) < 10*ttl {
			t.Error("expired after", d)
		}
		h := <-next
		if d := time.Since(last); d < 5*ttl || d > 5*ttl+ttl/10 {
			t.Error("the next waiter got the key after", d)
		}
		wantErr(t, g.Extend(bg, ttl), base.ErrNotHeld, base.ErrExpired)
		h.Release(bg)
		wantNothingLeft(t, c, a, b)
	})
}

// Done closes before an Extend is confirmed, so Extend reports the lock as lost. The holder may
// still be working, so the key stays locked until the time limit that the leader knows.
func TestLateExtendOfDetached(t *testing.T) {
	for _, when := range []struct {
		name string
		deaf bool          // the leader applies the OpSetTimeLimit, but the answer is lost
		back time.Duration // time from Done to the next election; 0: the leader stays
		want time.Duration // the minimum hold time
	}{
		{"no leader", false, ttl / 10, 10 * ttl},
		{"answer lost", true, 0, 27 * ttl},
		{"answer lost, and then the leader", true, ttl / 10, 27 * ttl},
	} {
		t.Run(when.name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T, c *cluster) {
				a, b := c.member("a", ttl), c.member("b", 100*ttl)
				defer a.Close()
				defer b.Close()
				g := mustRequest(t, a, detach(10*ttl, of("k")))
				began := time.Now()
				next := expectNext(t, c, b, g)
				time.Sleep(8*ttl - ttl/10)
				if when.deaf {
					session := a.Session()
					c.mu.Lock()
					c.linkOf(session).deaf = true
					c.mu.Unlock()
				} else {
					c.depose(false)
				}
				lost := make(chan error, 1)
				go func() { lost <- g.Extend(bg, 20*ttl) }()
				synctest.Wait()
				if when.deaf && when.back > 0 {
					c.depose(false)
				}
				wantErr(t, <-lost, base.ErrNotHeld, base.ErrExpired)
				if when.back > 0 {
					time.Sleep(when.back)
					c.elect()
				}
				(<-next).Release(bg)
				if d := time.Since(began); d < when.want {
					t.Errorf("the next waiter got the key after %v, want at least %v", d, when.want)
				}
				if a.Losses() > 0 {
					t.Error("the session was lost: nothing was tested")
				}
				wantNothingLeft(t, c, a, b)
			})
		})
	}
}

// Leaving closes Done, but the grant stays at the leader. Another process can adopt it by its
// handle.
func TestDetachedOutlivesProcess(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, c *cluster) {
		b := c.member("b", ttl)
		defer b.Close()
		for _, leave := range []bool{true, false} {
			a := c.member("a", ttl)
			g := mustRequest(t, a, detach(10*ttl, of("k")))
			if leave {
				if err := a.CloseSession(bg); err != nil {
					t.Error(err)
				}
			}
			a.Close()
			wantErr(t, g.Err(), base.ErrClosed)
			wantErr(t, g.Release(bg), base.ErrNotHeld, base.ErrClosed)
			if _, err := b.Acquire(bg, "k", true); !errors.Is(err, base.ErrHeld) {
				t.Error("free:", err)
			}
			if err := adopt(t, b, g.Handle()).Release(bg); err != nil {
				t.Error(err)
			}
		}
		wantNothingLeft(t, c, b)
	})
}

// The test loses each message of a detached lock once, with and without losing the session. Done
// must close before the next grant, regardless of what the calls return. No state may remain after
// all time limits.
func TestEveryMessageOfDetachedIsLostOnce(t *testing.T) { loseMessagesOfDetached(t, 2) }

// loseMessagesOfDetached breaks a link at each message, and the next link at each of seconds.
func loseMessagesOfDetached(t *testing.T, seconds ...int) {
	for _, outage := range []time.Duration{0, 2 * ttl} {
		broke := 0
		for first := 1; first <= 30; first++ {
			for _, second := range seconds {
				if t.Failed() {
					return
				}
				t.Run(fmt.Sprintf("%v-%d-%d", outage, first, second), func(t *testing.T) {
					inVirtualTime(t, func(t *testing.T, c *cluster) {
						b := c.member("b", 100*ttl)
						defer b.Close()
						c.mu.Lock()
						c.breakAt = []int{first, second}
						c.outage = outage
						c.mu.Unlock()
						back := c.partition(b) // only the links of a should break
						a := c.member("a", ttl)
						defer a.Close()
						back()
						useDetachedLocks(t, c, a, b, outage > 0)
						c.mu.Lock()
						broke += 2 - len(c.breakAt)
						c.mu.Unlock()
						wantNothingLeft(t, c, a, b)
					})
				})
			}
		}
		if broke < 30 {
			t.Errorf("only %d links broke: this test proves nothing", broke)
		}
	}
}

func useDetachedLocks(t *testing.T, c *cluster, a, b *Manager, losses bool) {
	life := detach(10*ttl, of("k"))
	fine := func(what string, err error) {
		t.Helper()
		if err != nil && (!losses || !errors.Is(err, base.ErrNotHeld)) {
			t.Errorf("%s: got error %v, want nil (or ErrNotHeld if losses are expected)", what, err)
		}
	}
	g := mustRequest(t, a, life)
	c.mu.Lock()
	c.granting = func(_ string, _, fence uint64) {
		if fence > g.Fence() && rawErr(g) == nil {
			t.Error("the next waiter got the key before Done was closed")
		}
	}
	c.mu.Unlock()
	fine("extend:", g.Extend(bg, 9*ttl))
	fine("downgrade:", g.Downgrade(bg))
	fine("unlock:", g.Release(bg))
	// This wait times out, and its request may be granted meanwhile.
	held := mustLock(t, b, "k")
	ctx, cancel := context.WithTimeout(bg, ttl/10)
	_, err := a.Lock(ctx, life)
	cancel()
	wantErr(t, err, context.DeadlineExceeded)
	got := make(chan *Grant, 1)
	go func() { got <- mustRequest(t, a, life) }()
	time.Sleep(ttl / 10)
	held.Release(bg)
	h := <-got
	if err := b.Release(bg, h.Handle()); err != nil && !(losses && errors.Is(err, base.ErrNotHeld)) {
		t.Error("by handle:", err)
	}
	if !losses && (h.Err() != base.ErrUnlocked || a.Losses() > 0) {
		t.Error("released by handle:", h.Err(), a.Losses())
	}
	h.Release(bg)
	i := mustRequest(t, a, life)
	began := time.Now()
	<-i.Done()
	// The time limit started before Lock returned.
	if d := time.Since(began); (d > 8*ttl || d < 7*ttl) && !losses {
		t.Error("expired after", d)
	}
	if err := mustLock(t, b, "k").Release(bg); err != nil {
		t.Error(err)
	}
}
