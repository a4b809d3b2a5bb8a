package session

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/sim/virtualtime"
	"github.com/godistlock/distlock/internal/wire"
)

func TestNameTaken(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, c *cluster) {
		a := c.member("a", ttl)
		_, err := Open(bg, c.config("a", ttl))
		wantErr(t, err, base.ErrNameTaken)
		if !strings.Contains(err.Error(), `"a"`) {
			t.Errorf("got error %v, want it to quote the name", err)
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

// One renewal of the session that has the name may be a late message of a dead process, so Open
// keeps waiting. Only a second renewal proves that the process is alive.
func TestNameIsTakenOnlyAfterTwoRenewals(t *testing.T) {
	for _, c := range []struct {
		renewals []uint64
		want     error
	}{
		{[]uint64{5, 6, 6}, nil},
		{[]uint64{5, 6, 6, 7}, base.ErrNameTaken},
	} {
		virtualtime.Test(t, func(t *testing.T) {
			link := &takenName{instant: instant{done: make(chan struct{})}, renewals: c.renewals}
			m, err := Open(bg, instantConfig(link, &link.instant, ttl))
			if err == nil {
				m.Close()
			}
			if !errors.Is(err, c.want) {
				t.Errorf("after the renewal counts %v: error %v, want %v", c.renewals, err, c.want)
			}
		})
	}
}

// takenName is a link that answers CodeNameTaken once for each renewal count. Then the name is
// free.
type takenName struct {
	instant
	renewals []uint64
}

func (l *takenName) Create(ctx context.Context, c wire.CreateSession) (wire.SessionReply, error) {
	if len(l.renewals) == 0 {
		return l.instant.Create(ctx, c)
	}
	reply := wire.SessionReply{Code: wire.CodeNameTaken, Session: 9, Term: 1, Renewals: l.renewals[0]}
	l.renewals = l.renewals[1:]
	return reply, nil
}
