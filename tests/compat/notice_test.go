package compat

import (
	"net/url"
	"testing"
	"time"
)

// After a deletion of the record, a process of today's build writes a notice. A release that
// doesn't know notices reads one as a blank record.

// withOnlyTheWitness returns a member that has neither Peers nor Expect.
func withOnlyTheWitness(t *testing.T, w *witness, ttl time.Duration) *member {
	m := newMembers(t, "member-", 1, setup{ttl: ttl, witness: w})[0]
	m.args = append(m.args, "-peers", "", "-expect", "0")
	return m
}

func TestAStoredNoticeOpens(t *testing.T) {
	t.Parallel()
	startUnder(t, working, storedRecords()["notice"])
}

// In a mixed fleet, the release may lead when the record is deleted.
func TestReleaseOverwritesANotice(t *testing.T) {
	mixedWithLatest(t, func(t *testing.T, release *tree) {
		w := serveWitness(t)
		m := withOnlyTheWitness(t, w, updateTTL)
		start(t, release, m)
		m.call("hold", "key=k&history="+url.QueryEscape(newHistory(t)), nil)
		cluster := w.record().Cluster
		m.await("a notice between two heartbeats", func() bool {
			_, version, _ := w.store.Load(t.Context(), "distlock")
			_, swapped, _ := w.store.Swap(t.Context(), "distlock", version, []byte(storedRecords()["notice"]))
			return swapped
		})
		m.await("a heartbeat", func() bool { return w.record().Cluster == cluster })
		m.wantHeld("k")
	})
}

// After a rollback, the release ignores the notice's date, and waits as for a takeover.
func TestReleaseWaitsOutANotice(t *testing.T) {
	mixedWithLatest(t, func(t *testing.T, release *tree) {
		const wait = 4 * time.Second // the stored notice's witnessTimeout and sessionTTL
		w := serveWitness(t)
		w.put(storedRecords()["notice"])
		m := withOnlyTheWitness(t, w, shortTTL)
		began := time.Now()
		start(t, release, m)
		m.lock("key=first")
		if took := time.Since(began); took < wait {
			t.Errorf("got the first lock after %v, want at least %v", took, wait)
		}
	})
}
