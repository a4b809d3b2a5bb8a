package simulation_test

import (
	"slices"
	"testing"
	"time"

	"github.com/godistlock/distlock"
)

// The lock is stored in the record before it is detached, and its value only fits in a page.
func TestVirtualALockThatMovesToAPageKeepsItsValue(t *testing.T) {
	withSecret(t, 3, func(o persistent, store *pagedStore) {
		for _, l := range o.lockMany(o.all[0], moreThanNamed, time.Hour) { // adds the page
			o.Unlock(l)
		}
		time.Sleep(time.Minute)
		store.isRecordSlow.Store(true)
		o.Net.SetDelays(100*time.Millisecond, 0)
		value := slices.Repeat(valueOf("k"), 4)
		o.lock(o.all[1], "k", distlock.Detached(time.Hour), distlock.Cooldown(time.Hour), distlock.Value(value))
		o.Net.SetDelays(time.Millisecond, 0)
		o.crashAndRestart(o.all...)
		o.wantValue(o.all[0], "k", value)
	})
}
