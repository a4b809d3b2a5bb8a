package compat

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"github.com/godistlock/distlock/raftfsm"
)

// This file writes and opens the stored data of detached locks that outlast their cluster.

// writeRestoredLocks kills an in-memory cluster that has a stock. A voter with a DataDir takes over
// and restores the stock.
func writeRestoredLocks(t *testing.T, release *tree, dir string) *stock {
	w := serveWitness(t)
	first := newMembersAt(t, "memory-", storedMemory, setup{ttl: updateTTL, witness: w})[0]
	start(t, release, first)
	locks := newStock(first, "record/")
	beat := w.record().Beat
	first.await("a heartbeat with the cooldown", func() bool { return w.record().Beat > beat+1 })
	first.kill()
	write(t, filepath.Join(dir, "record-detached.json"), string(w.load()))

	copies := t.TempDir()
	heir := heirIn(t, t.TempDir(), w)
	killAndCopy := func(name string) {
		heir.wantHeld(locks.Prefix + "plain")
		heir.kill()
		if err := os.CopyFS(filepath.Join(copies, name, heir.name), os.DirFS(heir.data)); err != nil {
			t.Fatal(err)
		}
		write(t, filepath.Join(copies, name, "record.json"), string(w.load()))
	}
	start(t, release, heir)
	heir.lock("key=free") // waits out the grace period
	killAndCopy("log")
	start(t, release, heir)
	fillUntilSnapshots([]*member{heir})
	killAndCopy("snapshot")
	run(t, "tar", "-czf", filepath.Join(dir, "restored.tar.gz"), "-C", copies, "log", "snapshot")
	return locks
}

// heirIn returns the voter of restored.tar.gz, with its DataDir in parent.
func heirIn(t *testing.T, parent string, w *witness) *member {
	m := newMembersAt(t, "heir-", storedHeir, setup{ttl: updateTTL, witness: w})[0]
	m.data = filepath.Join(parent, m.name)
	return m
}

// storedStock returns the locks in record-detached.json and restored.tar.gz.
func storedStock(t *testing.T, release *tree) *stock {
	var want told
	decode(t, read(release.stored("told.json")), &want)
	if want.InRecord == nil {
		t.Fatal("told.json has no locks in the record")
	}
	return want.InRecord
}

// restoreDetachedLocks takes over from the last heartbeat of a cluster that had detached locks.
func restoreDetachedLocks(t *testing.T, release *tree) {
	w := serveWitness(t)
	w.put(withYoungLocks(read(release.stored("record-detached.json"))))
	m := succeed(t, release, setup{ttl: updateTTL, witness: w})
	storedStock(t, release).useRestored(m)
}

// succeed starts a new cluster under the release's record of a killed cluster in memory.
func succeed(t *testing.T, release *tree, s setup) *member {
	m := newMembers(t, "member-", 1, s)[0]
	launch(t, working, m)
	if release.restoresLocks() && !release.writesPages() { // each of its heartbeats has a bound
		m.endWaitForBound()
	}
	awaitReady(m)
	return m
}

// withYoungLocks dates the detached locks in a record to now, because they expire by the clock.
func withYoungLocks(record string) string {
	record = regexp.MustCompile(`"date":\d+`).ReplaceAllString(record, fmt.Sprint(`"date":`, time.Now().UnixMilli()))
	return regexp.MustCompile(`"until":\d+`).ReplaceAllString(record, fmt.Sprint(`"until":`, time.Now().Unix()))
}

// pagedLocks is the number of locks in record-paged.json and its pages.
const pagedLocks = 150

// writePagedLocks kills an in-memory cluster that has several pages of locks. The cooldown is
// stored as held, because it only begins when its session expires.
func writePagedLocks(t *testing.T, release *tree, dir string) (locks []grant) {
	w := serveWitness(t)
	m := newMembersAt(t, "memory-", storedMemory, setup{ttl: updateTTL, witness: w})[0]
	start(t, release, m)
	for i := range pagedLocks {
		locks = append(locks, m.lock(fmt.Sprint("detached=1h&key=paged/", i)))
	}
	m.lock("cooldown=1h&key=paged/cooling")
	m.call("release", m.lock("detached=1h&key=paged/released").query(), nil)
	m.kill()
	write(t, filepath.Join(dir, "record-paged.json"), string(w.load()))
	for number := 1; number <= w.record().Detached.Pages; number++ {
		write(t, filepath.Join(dir, fmt.Sprintf("page-%d.json", number)), string(w.loadAs(pageName(number))))
	}
	return locks
}

func pageName(number int) string { return fmt.Sprint("distlock.locks-", number) }

// restorePagedLocks takes over from the last heartbeat of a cluster that had pages.
func restorePagedLocks(t *testing.T, release *tree) {
	var want told
	decode(t, read(release.stored("told.json")), &want)
	w := serveWitness(t)
	pages := w.put(withYoungLocks(read(release.stored("record-paged.json")))).Detached.Pages
	if pages < 2 || len(want.InPages) != pagedLocks {
		t.Fatalf("the release has stored %d locks in %d pages, want %d in several", len(want.InPages), pages, pagedLocks)
	}
	for number := 1; number <= pages; number++ {
		w.putAs(pageName(number), read(release.stored(fmt.Sprintf("page-%d.json", number))))
	}
	m := startCluster(t, working, 1, setup{ttl: updateTTL, witness: w})[0]
	m.lock("key=paged/released")
	m.wantHeld("paged/cooling")
	for i, lock := range want.InPages {
		m.wantHeld(fmt.Sprint("paged/", i))
		m.call("release", lock.query(), nil)
	}
}

// openRestoredLocks resumes the cluster that has restored the locks, from its log and from its
// snapshot.
func openRestoredLocks(t *testing.T, release *tree) {
	locks, unpacked := storedStock(t, release), t.TempDir()
	run(t, "tar", "-xzf", release.stored("restored.tar.gz"), "-C", unpacked, "--no-same-owner")
	for _, name := range []string{"log", "snapshot"} {
		t.Run(name, func(t *testing.T) {
			w := serveWitness(t)
			was := w.put(read(unpacked, name, "record.json"))
			m := heirIn(t, filepath.Join(unpacked, name), w)
			if got, want := hasStandInInSnapshot(t, m, locks.Grants["plain"].Fence), name == "snapshot"; got != want {
				t.Fatalf("a snapshot has a restored lock: got %t, want %t", got, want)
			}
			start(t, working, m)
			locks.useRestored(m)
			if r := w.record(); r.Cluster != was.Cluster || r.Takeovers != was.Takeovers {
				t.Errorf("the record was %+v, and is %+v", was, r)
			}
		})
	}
}

// hasStandInInSnapshot reports whether a snapshot of m has restored the lock that had the token.
func hasStandInInSnapshot(t *testing.T, m *member, original fence) bool {
	for _, file := range must(filepath.Glob(m.data + "/snapshots/*[0-9]/state.bin")) {
		fsm := raftfsm.New()
		if err := fsm.Restore(must(os.Open(file))); err != nil {
			t.Fatalf("reading %s: got error %v, want nil", file, err)
		}
		if fsm.View().HasStandIn(uint64(original)) {
			return true
		}
	}
	return false
}
