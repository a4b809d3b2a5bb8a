package session

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/godistlock/distlock/internal/base"
)

func TestNameTaken(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, c *cluster) {
		a := c.member("a", ttl)
		_, err := Open(bg, c.config("a", ttl))
		wantErr(t, err, base.ErrNameTaken)
		if !strings.Contains(err.Error(), `"a"`) {
			t.Error(err)
		}
		g := mustLock(t, a, "k")
		a.Close() // like a crash: the session must expire
		began := time.Now()
		b := c.member("a", ttl)
		defer b.Close()
		if d := time.Since(began); d < ttl*2/3 || d > 2*ttl || a.Session() == b.Session() {
			t.Error("the name was free after", d)
		}
		wantErr(t, g.Release(bg), base.ErrNotHeld, base.ErrClosed)
		mustLock(t, b, "k")

		ctx, cancel := context.WithTimeout(bg, ttl/10)
		defer cancel()
		_, err = Open(ctx, c.config("a", ttl))
		wantErr(t, err, context.DeadlineExceeded)
		if errors.Is(err, base.ErrNoQuorum) {
			t.Error("a name conflict is reported as ErrNoQuorum:", err)
		}
	})
}

// A process is partitioned until its session expires, and a second process takes its name. The
// first process must fail instead of waiting forever.
func TestNameTakenMeanwhile(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, c *cluster) {
		failed := make(chan error, 1)
		cfg := c.config("a", ttl)
		cfg.Failed = func(err error) { failed <- err }
		a, err := Open(bg, cfg)
		if err != nil {
			t.Fatal(err)
		}
		defer a.Close()
		synctest.Wait() // until the session is attached
		back := c.partition(a)
		b := c.member("a", ttl)
		g := mustLock(t, b, "k")
		back()
		select {
		case err := <-failed:
			wantErr(t, err, base.ErrNameTaken)
		case <-time.After(2 * ttl):
			t.Error("the process still waits for its name")
		}
		if err := g.Release(bg); err != nil {
			t.Error(err)
		}
		b.Close()
	})
}
