package session

import (
	"context"
	"errors"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/wire"
)

func adopt(t testing.TB, m *Manager, h wire.Handle) *Grant {
	t.Helper()
	g, err := m.Adopt(bg, h, nil)
	if err != nil {
		t.Fatal(err)
	}
	return g
}

func TestReleaseByHandle(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, c *cluster) {
		a, b := c.member("a", ttl), c.member("b", ttl)
		defer a.Close()
		defer b.Close()
		for _, from := range []*Manager{b, a} {
			for _, r := range []Request{of("k"), of("k", "l"), shared("k"), units(1, 2, "s")} {
				g := mustRequest(t, a, r)
				h := g.Handle()
				forged := h
				forged.Proof[0]++
				wantErr(t, from.Release(bg, forged), base.ErrNotHeld)
				if err := from.Release(bg, h); err != nil {
					t.Fatal(err)
				}
				if !isClosed(g.Done()) || g.Err() != base.ErrUnlocked {
					t.Error("Done:", g.Err())
				}
				wantErr(t, g.Release(bg), base.ErrNotHeld, base.ErrUnlocked)
				if g.Handle() != h {
					t.Error("the handle changes with the end of the grant")
				}
				wantErr(t, from.Release(bg, h), base.ErrNotHeld)
				_, err := from.Adopt(bg, h, nil)
				wantErr(t, err, base.ErrNotHeld)
			}
		}
		wantNothingLeft(t, c, a, b)
	})
}

func TestAdoptIssuesAFenceAndKeepsTheHandle(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, c *cluster) {
		a, b := c.member("a", ttl), c.member("b", ttl)
		defer a.Close()
		defer b.Close()
		for _, to := range []*Manager{b, a} {
			for _, r := range []Request{of("k"), of("k", "l"), shared("k"), units(2, 3, "s")} {
				r.TTL = ttl
				g := mustRequest(t, a, r)
				time.Sleep(ttl / 2)
				h := adopt(t, to, g.Handle())
				began := time.Now()
				if rawErr(g) != base.ErrMoved || h.Fence() <= g.Fence() || h.Mode() != g.Mode() || h.Key() != g.Key() || len(h.Keys()) != len(g.Keys()) {
					t.Errorf("adopted: %v, %d, %v", rawErr(g), h.Fence(), h.Keys())
				}
				if h.Handle() != g.Handle() {
					t.Error("the handle has changed")
				}
				wantErr(t, g.Release(bg), base.ErrNotHeld, base.ErrMoved)
				if r.Mode == wire.Exclusive {
					if err := h.Downgrade(bg); err != nil {
						t.Error(err)
					}
				}
				back := adopt(t, a, h.Handle()) // and back again
				if back.Handle() != g.Handle() || rawErr(h) != base.ErrMoved {
					t.Error("moved back:", rawErr(h))
				}
				<-back.Done()
				if d := time.Since(began); d != ttl || back.Err() != base.ErrExpired {
					t.Error("the timer did not restart:", d, back.Err())
				}
			}
		}
		wantNothingLeft(t, c, a, b)
	})
}

// A paused holder keeps its grant until its session ends. The grant then ends instead of moving.
func TestAdoptFromPausedHolder(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, c *cluster) {
		a, b := c.member("a", ttl), c.member("b", 10*ttl)
		defer a.Close()
		defer b.Close()
		g := mustLock(t, a, "k")
		h := g.Handle()
		back := c.partition(a)
		began := time.Now()
		released := make(chan error, 1)
		go func() { released <- b.Release(bg, mustLock(t, b, "other").Handle()) }()
		n, err := b.Adopt(bg, h, nil)
		if err != nil && !errors.Is(err, base.ErrNotHeld) {
			t.Errorf("got error %v, want nil or ErrNotHeld", err)
		}
		if err == nil {
			n.Release(bg)
		}
		if d := time.Since(began); d < ttl/2 || rawErr(g) == nil {
			t.Error("after", d, "the holder's Done:", rawErr(g))
		}
		if err := <-released; err != nil {
			t.Error(err)
		}
		back()
		wantNothingLeft(t, c, a, b)
	})
}

// A withdrawn Adopt or Release leaves neither a request nor a grant that has moved meanwhile.
func TestAdoptWithdrawn(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, c *cluster) {
		a, b := c.member("a", ttl), c.member("b", 10*ttl)
		defer a.Close()
		defer b.Close()
		for _, call := range []func(ctx context.Context, h wire.Handle) error{
			func(ctx context.Context, h wire.Handle) error { _, err := b.Adopt(ctx, h, nil); return err },
			b.Release,
		} {
			g := mustLock(t, a, "k")
			back := c.partition(a)
			ctx, cancel := context.WithTimeout(bg, 10*time.Millisecond)
			wantErr(t, call(ctx, g.Handle()), context.DeadlineExceeded)
			cancel()
			back()
			<-g.Done() // the grant is revoked despite the withdrawal
			mustLock(t, b, "k").Release(bg)
		}
		// Let the cancel race with the answer.
		g := mustLock(t, a, "k")
		for i := range 200 {
			ctx, cancel := context.WithCancel(bg)
			go func() {
				for range i {
					runtime.Gosched()
				}
				cancel()
			}()
			if h, err := b.Adopt(ctx, g.Handle(), nil); err == nil {
				h.Release(bg)
			}
			cancel()
			g.Release(bg) // necessary if Adopt sent nothing
			g = mustLock(t, a, "k")
		}
		g.Release(bg)
		wantNothingLeft(t, c, a, b)
	})
}

// If a grant is revoked before its adopter takes it, Adopt fails, and the leader still gets the
// confirmation.
func TestAdoptedAndRevokedBeforeTaken(t *testing.T) {
	m, link := openManual(t)
	h := wire.NewHandle(wire.NewUUID(), wire.Origin{Session: 7, Seq: 3}, 12)
	failed := make(chan error, 1)
	go func() {
		_, err := m.Adopt(bg, h, nil)
		failed <- err
	}()
	if o := link.wait(t, wire.OpAdopt, 1); o.Options.Handle != h {
		t.Error("handle:", o.Options.Handle)
	}
	link.sink.Outcomes(1, []wire.Outcome{{Kind: wire.OutRevoked, Seq: 1, Code: wire.CodeForced}})
	wantErr(t, <-failed, base.ErrNotHeld, base.ErrForced)
	link.wait(t, wire.OpConfirm, 1)
	link.wait(t, wire.OpFinish, 1)
	// The grant moves to this process, although no caller waits for it any more.
	link.sink.Outcomes(1, []wire.Outcome{{Kind: wire.OutEnded, Seq: 1}, {Kind: wire.OutAdopted, Seq: 1, Fence: 12, Grant: &wire.Grant{Keys: []string{"k"}}}})
	link.wait(t, wire.OpExpire, 1)
}

// The grant has moved, but the adopter has stopped waiting. The previous holder did not unlock it,
// so the cooldown runs.
func TestWithdrawnAdoptStartsTheCooldown(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, c *cluster) {
		a, b := c.member("a", ttl), c.member("b", ttl)
		defer a.Close()
		defer b.Close()
		r := of("k")
		r.Cooldown = 5 * ttl
		g := mustRequest(t, a, r)
		session := b.Session()
		synctest.Wait() // b has had no answer yet, so its Attach may still be on the way
		c.mu.Lock()
		c.linkOf(session).deaf = true
		moved := 0
		c.moving = func(uint64) { moved++ }
		c.mu.Unlock()
		ctx, cancel := context.WithTimeout(bg, ttl/10)
		defer cancel()
		_, err := b.Adopt(ctx, g.Handle(), nil)
		wantErr(t, err, context.DeadlineExceeded)
		began := time.Now()
		mustLock(t, a, "k").Release(bg)
		if d := time.Since(began); d < 4*ttl || moved != 1 {
			t.Errorf("free after %v; moved %d times", d, moved)
		}
		wantNothingLeft(t, c, a, b)
	})
}

// If the session is lost after an Adopt or Release was sent, the outcome is unknown, as for Force.
func TestCallsByHandleReportALostSession(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, c *cluster) {
		a, b := c.member("a", ttl), c.member("b", 10*ttl)
		defer a.Close()
		defer b.Close()
		for _, call := range []func(h wire.Handle) error{
			func(h wire.Handle) error { _, err := a.Adopt(bg, h, nil); return err },
			func(h wire.Handle) error { return a.Release(bg, h) },
		} {
			g := mustLock(t, b, "k")
			c.depose(true)
			wantErr(t, call(g.Handle()), base.ErrSessionLost)
			c.elect()
			g.Release(bg)
		}
		wantNothingLeft(t, c, a, b)
	})
}
