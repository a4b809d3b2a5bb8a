package scenario

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/formation/witness/record"
	"github.com/godistlock/distlock/internal/sim/virtualtime"
	"github.com/godistlock/distlock/internal/wire"
)

const (
	// takeoverTime is the longest that a takeover and its grace period take with the default timeouts.
	takeoverTime = 35 * time.Second
	// handoverTime allows for an unlock and the next lock, and for a rival that polls.
	handoverTime = 10 * time.Second
	// StoringTime is how long the witness can take to store a lock that no caller waits for. The
	// leader collects changes for a moment, and spaces out the heartbeats that they ask for.
	StoringTime = 2*base.PollInterval + record.MinRequestedInterval
)

// DetachedRecipe is code that protects work with a Detached lock, because the work can't notice a
// lost lock.
type DetachedRecipe struct {
	Expiry   time.Duration // for how long a crash blocks the key
	WorkTime time.Duration // how long the holder works; more than Expiry if the recipe renews
	// IsStoredLater means that the witness stores the lock just after the call has returned.
	IsStoredLater bool
	// Do waits for the lock, calls work and unlocks.
	Do func(ctx context.Context, cluster *distlock.Cluster, work func()) error
}

// RunTakeovers checks that r keeps a rival out while a new cluster replaces the one that granted
// the lock, and lets it in afterwards. The service has two replicas and a witness, so that one
// failure ends its cluster.
func (r DetachedRecipe) RunTakeovers(t *testing.T) {
	for name, test := range map[string]func(*contest){
		"the other replica crashes": func(c *contest) {
			c.Start(rival)
			c.contend()
			c.wantHandover()
		},
		"two takeovers in a row": func(c *contest) {
			c.Start(rival)
			c.Start(rival)
			c.contend()
			c.wantHandover()
		},
		"the holder is paused": func(c *contest) {
			c.Pause(holder)
			c.contend()
			<-time.After(takeoverTime)
			c.Resume(holder)
			c.wantHandover()
		},
		"both replicas crash": func(c *contest) {
			if r.IsStoredLater {
				<-time.After(StoringTime)
			}
			c.Kill(holder)
			c.Start(rival)
			c.contend()
			c.wantRivalBetween(c.began.Add(r.Expiry-time.Second), c.began.Add(r.Expiry+takeoverTime+handoverTime))
		},
	} {
		t.Run(name, func(t *testing.T) {
			virtualtime.Test(t, func(t *testing.T) { test(newContest(t, r)) })
		})
	}
}

// The processes of a contest.
const (
	holder = iota
	rival
)

// A contest is a holder that has begun its work, and a rival for the same lock.
type contest struct {
	*distlocktest.Cluster
	t      *testing.T
	recipe DetachedRecipe
	calls  sync.WaitGroup

	began        time.Time      // when the holder began its work
	holderResult chan error     // the result of the holder's call
	rivalBegan   chan time.Time // when the rival began its work
}

func newContest(t *testing.T, r DetachedRecipe) *contest {
	store := distlocktest.NewWitness()
	c := &contest{t: t, recipe: r, holderResult: make(chan error, 1), rivalBegan: make(chan time.Time, 1)}
	t.Cleanup(c.calls.Wait) // runs after the processes have stopped
	c.Cluster = distlocktest.New(t, 2, func(_ int, cfg *distlock.Config) { cfg.Witness, cfg.Expect = store, 0 })
	began := make(chan time.Time)
	c.calls.Go(func() {
		c.holderResult <- r.Do(t.Context(), c.Member(holder), func() {
			began <- time.Now()
			_ = Sleep(t.Context(), r.WorkTime) // only the end of the test interrupts it
		})
	})
	select {
	case c.began = <-began:
	case err := <-c.holderResult:
		t.Fatalf("the holder's call = %v before its work", err)
	}
	return c
}

// contend makes the rival wait for the lock in the background.
func (c *contest) contend() {
	ctx, cluster := c.t.Context(), c.Member(rival)
	c.calls.Go(func() {
		err := c.recipe.Do(ctx, cluster, func() { c.rivalBegan <- time.Now() })
		if err != nil && ctx.Err() == nil {
			c.t.Errorf("the rival's call = %v, want nil", err)
		}
	})
}

// wantHandover checks that the rival begins soon after the holder has finished, and that the holder
// learns of its lost session.
func (c *contest) wantHandover() {
	end := c.began.Add(c.recipe.WorkTime)
	wait := c.recipe.WorkTime
	if c.recipe.Expiry <= wire.ShortLimit { // the next cluster's grace period waits such a lock out
		wait = max(wait, takeoverTime+c.recipe.Expiry)
	}
	c.wantRivalBetween(end, c.began.Add(wait+handoverTime))
	if err := <-c.holderResult; !errors.Is(err, distlock.ErrNotHeld) {
		c.t.Errorf("the holder's call = %v, want ErrNotHeld", err)
	}
}

func (c *contest) wantRivalBetween(earliest, latest time.Time) {
	select {
	case at := <-c.rivalBegan:
		if at.Before(earliest) {
			c.t.Fatalf("the rival began %v after the holder, want at least %v", at.Sub(c.began), earliest.Sub(c.began))
		}
	case <-time.After(time.Until(latest)):
		c.t.Fatalf("the rival has not begun %v after the holder", latest.Sub(c.began))
	}
}
