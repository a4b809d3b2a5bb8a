package simulation_test

import (
	"bytes"
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/testkit/fixture"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// These tests continue longlocks_pages_test.go with a new cluster that can't tell which keys are
// held.

// storedBound is how long the locks may last that storeBound adds to the record.
const storedBound = 10 * time.Minute

// storeBound makes the record of a stopped cluster say that it has locks which it couldn't store.
func storeBound(o persistent, store *pagedStore) {
	ctx := o.T.Context()
	data, version, err := store.Load(ctx, fixture.DefaultGroup)
	o.Succeeds(err)
	withBound := fmt.Appendf(nil, `"detached":{"unlisted":{"long":%d},`, storedBound.Milliseconds())
	_, _, err = store.Swap(ctx, fixture.DefaultGroup, version, bytes.Replace(data, []byte(`"detached":{`), withBound, 1))
	o.Succeeds(err)
}

func TestVirtualUnknownLocksAreWaitedOutUntilReform(t *testing.T) {
	for name, endWait := range map[string]func(o persistent){
		"Reform": func(o persistent) { o.Succeeds(o.all[0].Cluster().Reform(o.Until(world.AMoment))) },
		"time":   func(persistent) { time.Sleep(storedBound) },
	} {
		t.Run(name, func(t *testing.T) {
			withPages(t, 1, func(o persistent, store *pagedStore) {
				m := o.all[0]
				m.Crash()
				storeBound(o, store)
				m.Start()
				for range 2 { // the wait outlasts a further takeover
					o.crashAndRestart(m)
					if _, err := m.Cluster().TryLock(o.Until(time.Minute), "k"); err == nil {
						o.Fatalf("a reserved key was granted: the previous cluster may have left it locked")
					}
					awaitOverview(m, time.Second, `missing-page: .*didn't store`)
				}
				endWait(o)
				_, err := m.Cluster().Lock(o.Until(world.AMoment), "k", distlock.Detached(time.Hour))
				o.Succeeds(err)
				o.WantFailure("a further Reform", m.Cluster().Reform(o.Until(world.AMoment)), "nothing to fix")

				o.crashAndRestart(m)
				o.wantFree(m, "free")
			})
		})
	}
}

// A program only serves its dashboard once Join has returned.
func TestVirtualJoinReturnsWhileTheClusterWaitsForReform(t *testing.T) {
	for name, damage := range map[string]func(persistent, *pagedStore){
		"a missing page": func(_ persistent, store *pagedStore) { store.Delete("distlock.locks-1") },
		"a bound":        storeBound,
	} {
		t.Run(name, func(t *testing.T) {
			withPages(t, 3, func(o persistent, store *pagedStore) {
				o.fill(o.all[0])
				for _, m := range o.all {
					m.Crash()
				}
				damage(o, store)
				o.Start() // fails the test if a Join fails
				m := o.LeaderFirst()[1]
				_, err := m.Cluster().TryLock(o.Until(time.Minute), "free")
				o.WantFailure("TryLock", err, "run Reform", context.DeadlineExceeded)
				o.Succeeds(m.Cluster().Reform(o.Until(world.AMoment)))
				o.wantFree(m, "free")
			})
		})
	}
}
