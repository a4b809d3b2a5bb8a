package main

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/sim/simnet"
)

// keptKey is a keeper that hasn't started yet, in a process that isn't the leader.
type keptKey struct {
	*keeper
	cluster *distlocktest.Cluster
	holder  int
}

// afterRequest is when the leader has received an Extend call, but hasn't replied yet.
const afterRequest = simnet.DefaultDelay * 3 / 2

func newKeptKey(t *testing.T, atLeast time.Duration) keptKey {
	const leastLimit = 20 * time.Second // for the default SessionTTL
	c := distlocktest.New(t, 3)
	holder := (c.Leader() + 1) % 3
	lock, err := c.Member(holder).Lock(t.Context(), "k", distlock.Detached(leastLimit))
	if err != nil {
		t.Fatal(err)
	}
	return keptKey{&keeper{lock: lock, atLeast: atLeast, leastLimit: leastLimit, clock: base.MonotonicClock()}, c, holder}
}

func (k keptKey) mustStart(t *testing.T) {
	t.Helper()
	if err := k.start(t.Context()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(k.extending.Wait)
	t.Cleanup(k.stopExtending)
}

func (k keptKey) stall(d time.Duration) {
	k.cluster.Cut(k.holder)
	time.Sleep(d)
	k.cluster.Heal()
}

func TestAtLeastCountsFromTheStartAfterASlowReply(t *testing.T) {
	const atLeast = time.Minute
	synctest.Test(t, func(t *testing.T) {
		k := newKeptKey(t, atLeast)
		time.AfterFunc(afterRequest, func() { k.stall(5 * time.Second) })
		k.mustStart(t)
		started := time.Now()
		time.Sleep(time.Second)
		k.cluster.Kill(k.holder)
		if _, err := k.cluster.Member((k.holder+1)%3).Lock(t.Context(), "k"); err != nil {
			t.Fatal(err)
		}
		if kept := time.Since(started); kept < atLeast {
			t.Errorf("the key was kept for %v, want at least %v", kept, atLeast)
		}
	})
}

func TestAtLeastSurvivesTheStallsThatItsSessionSurvives(t *testing.T) {
	const stall = 6 * time.Second
	synctest.Test(t, func(t *testing.T) {
		k := newKeptKey(t, time.Second)
		k.mustStart(t)
		time.Sleep(k.leastLimit/4 + afterRequest)
		k.stall(stall)
		time.Sleep(k.leastLimit/4 - 200*time.Millisecond)
		k.stall(stall)
		time.Sleep(k.leastLimit)
		if err := k.lock.Err(); err != nil {
			t.Errorf("Err() = %v, want nil", err)
		}
	})
}
