package recipetest

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/godistlock/distlock"
)

// Change computes a new count from the count that a holder has read.
type Change = func(count int64) int64

// Resource stores a count for each key. The count of a new key is 0.
type Resource struct {
	// Update reads the count of the lock's key and writes the changed count, using the recipe.
	Update func(context.Context, *distlock.Lock, Change) error
	Blocks bool // a paused transaction can block another transaction
}

// PausedHolders pauses lock holders at random points, and checks that r accepts no stale write and
// loses no update. Set DISTLOCK_SEED to replay a run.
func PausedHolders(t *testing.T, r Resource) {
	seed, err := strconv.ParseUint(os.Getenv("DISTLOCK_SEED"), 10, 64)
	if err != nil {
		seed = rand.Uint64()
	}
	t.Logf("DISTLOCK_SEED=%d", seed)
	random := rand.New(rand.NewPCG(seed, 0))
	cluster := Join(t)
	prefix := rand.Uint64() // packages that run in parallel share the guard's table
	var key string
	var want int64
	const rounds = 1000
	rejected := 0
	for round := range rounds {
		if round%4 == 0 {
			key, want = fmt.Sprintf("%x-%d", prefix, round), 0
		}
		// The old holder pauses before, during or after its first update, or during its second.
		// The newer holder pauses during or after its only update.
		old := r.start(t, cluster, key, 2, random.IntN(4))
		<-old.paused
		Must(t, cluster.ForceUnlock(t.Context(), key))
		newer := r.start(t, cluster, key, 1, 1+random.IntN(2))
		r.await(newer.paused)
		close(old.resume)
		r.await(old.done)
		close(newer.resume)
		<-old.done
		<-newer.done

		Must(t, newer.err)
		if errors.Is(old.err, distlock.ErrStaleFence) {
			rejected++
		} else {
			Must(t, old.err)
		}
		for _, h := range []*holder{old, newer} {
			for range h.accepted {
				want = h.change(want)
			}
		}
		var got int64
		Must(t, r.Update(t.Context(), newer.lock, func(n int64) int64 { got = n; return n }))
		if got != want {
			t.Fatalf("round %d: late write or lost update: count %d, want %d", round, got, want)
		}
		Must(t, newer.lock.Unlock(t.Context()))
	}
	t.Logf("%d rounds, %d late writes rejected", rounds, rejected)
	if rejected == 0 {
		t.Error("got no rejected writes, want at least one: the run proves nothing")
	}
}

type holder struct {
	lock                 *distlock.Lock
	paused, resume, done chan struct{}

	accepted int   // number of successful updates; read after done
	err      error // read after done
}

// change does not commute between holders, so the final count shows the order of the updates.
func (h *holder) change(n int64) int64 { return (31*n + int64(h.lock.Fence())) % 1_000_000_007 }

// start locks key and runs n updates in the background. The holder pauses at moment pauseAt: even
// moments are outside an update, and odd moments are between its read and its write.
func (r Resource) start(t *testing.T, c *distlock.Cluster, key string, n, pauseAt int) *holder {
	lock, err := c.Lock(t.Context(), key)
	Must(t, err)
	h := &holder{lock: lock}
	h.paused, h.resume, h.done = make(chan struct{}), make(chan struct{}), make(chan struct{})
	paused := sync.OnceFunc(func() { close(h.paused) })
	reach := func(moment int) {
		if moment == pauseAt {
			paused()
			<-h.resume
		}
	}
	go func() { // ends after the last update or the first error
		defer close(h.done)
		defer paused()
		for i := range n {
			reach(2 * i)
			h.err = r.Update(t.Context(), lock, func(count int64) int64 {
				reach(2*i + 1)
				return h.change(count)
			})
			if h.err != nil {
				return
			}
			h.accepted++
		}
	}()
	return h
}

// await waits for event. A blocked transaction sends no event, so a timeout then ends the wait.
// The timeout affects only the order of the steps, and the checks hold for every order.
func (r Resource) await(event <-chan struct{}) {
	var timeout <-chan time.Time
	if r.Blocks {
		timeout = time.After(20 * time.Millisecond)
	}
	select {
	case <-event:
	case <-timeout:
	}
}
