package compat

import (
	"fmt"
	"net/url"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	witnessrecord "github.com/godistlock/distlock/internal/formation/witness/record"
)

// After a deletion of the record, a process writes a notice, and waits for a running leader to
// overwrite it.

// shortWitnessTimeout keeps the wait for a notice short. Members have a Platform, so the default
// would make it three minutes.
const shortWitnessTimeout = "-witnesstimeout=2s"

// withOnlyTheWitness returns a member that has neither Peers nor Expect.
func withOnlyTheWitness(t *testing.T, w *witness, ttl time.Duration) *member {
	m := newMembers(t, "member-", 1, setup{ttl: ttl, witness: w})[0]
	m.args = append(m.args, "-peers", "", "-expect", "0")
	return m
}

func TestAStoredNoticeOpens(t *testing.T) {
	t.Parallel()
	startUnder(t, working, "notice")
}

// In a mixed fleet, the release may lead when the record is deleted.
func TestReleaseOverwritesANotice(t *testing.T) {
	mixedWithLatest(t, func(t *testing.T, release *tree) {
		w := serveWitness(t)
		w.putStored("ended") // without a record, the first start would wait for minutes
		m := withOnlyTheWitness(t, w, updateTTL)
		start(t, release, m)
		m.call("hold", "key=k&history="+url.QueryEscape(newHistory(t)), nil)
		cluster := w.record().Cluster
		w.replace(storedRecords()["notice"])
		m.await("a heartbeat", func() bool { return w.record().Cluster == cluster })
		m.wantHeld("k")
	})
}

// After a rollback, the release waits until the locks of a cluster behind the notice have expired.
func TestReleaseWaitsOutANotice(t *testing.T) {
	mixedWithLatest(t, func(t *testing.T, release *tree) { waitOut(t, release, storedRecords()["notice"]) })
}

func waitOutStoredNotice(t *testing.T, release *tree) {
	waitOut(t, working, read(release.stored("record-notice.json")))
}

// waitOut dates a notice to now, and checks that build grants no lock before the notice allows it.
func waitOut(t *testing.T, build *tree, notice string) {
	r := must(witnessrecord.Decode([]byte(notice)))
	if !r.IsNotice() {
		t.Fatalf("got the record %s, want a notice", notice)
	}
	build.member(t) // the time for a build must not count as waiting
	w := serveWitness(t)
	m := withOnlyTheWitness(t, w, shortTTL)
	m.args = append(m.args, shortWitnessTimeout)
	began := time.Now().Truncate(time.Millisecond)
	w.put(regexp.MustCompile(`"missedAt":\d+`).ReplaceAllString(notice, fmt.Sprint(`"missedAt":`, began.UnixMilli())))
	start(t, build, m)
	if first := m.lock("key=first"); first.Fence <= fence(r.Ceiling) {
		t.Errorf("the fence %d follows the ceiling %d", first.Fence, r.Ceiling)
	}
	if took, wait := time.Since(began), r.Timeout+r.SessionTTL; took < wait {
		t.Errorf("got the first lock after %v, want at least %v", took, wait)
	}
}

// writeNotice lets a process see the record go back to an earlier clean shutdown. On loopback, that
// is the only cause for a notice.
func writeNotice(t *testing.T, release *tree, dir string) {
	w := serveWitness(t)
	m := newMembersAt(t, "memory-", storedMemory, setup{ttl: updateTTL, witness: w})[0]
	start(t, release, m)
	m.cmd.Process.Signal(syscall.SIGTERM)
	m.awaitEnd()
	ended := string(w.load())

	m.data = filepath.Join(t.TempDir(), "data") // so that the next process can't take over
	start(t, release, m)
	m.lock("key=first")
	m.kill()

	next := withOnlyTheWitness(t, w, updateTTL)
	next.args = append(next.args, shortWitnessTimeout)
	launch(t, release, next)
	next.await("the advice", func() bool { return strings.Contains(read(next.log), "Reform") })
	w.replace(ended)
	next.await("a notice", func() bool { return w.record().MissedAt != 0 })
	next.kill()
	write(t, filepath.Join(dir, "record-notice.json"), string(w.load()))
}
