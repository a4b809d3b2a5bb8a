package compat

import (
	"net/http"
	"strings"
	"syscall"
	"testing"
	"time"
)

// v1.0.0-rc.8 can't read log format 5, so a rolling rollback is possible until the log rises to it.

// shutDown waits for a graceful shutdown of m's process.
func (m *member) shutDown() {
	m.t.Helper()
	m.cmd.Process.Signal(syscall.SIGTERM) // an ended process needs no signal
	m.awaitEnd()
}

// restart replaces m's process with one of the given build.
func (m *member) restart(t *testing.T, to *tree) {
	t.Helper()
	m.shutDown()
	start(t, to, m)
}

// crashAll kills the members, and starts each with the build that it had. The first one takes over
// alone. crashAll returns when all of them are voters again.
func crashAll(t *testing.T, members []*member) {
	t.Helper()
	for _, m := range members {
		m.kill()
	}
	for _, m := range members {
		start(t, m.build, m)
		m.call("unlock", m.lock("key=free").query(), nil) // waits out the grace period
	}
	leaderFirst(members)
}

// wantRollback checks that a process of the release becomes a voter in m's place.
func wantRollback(t *testing.T, release *tree, m *member, members []*member) {
	t.Helper()
	m.restart(t, release)
	leaderFirst(members)
	m.wantHeld("k")
}

// wantNoRollback checks that a process of the release only works as a client in m's place. It
// isn't ready either, which halts the rollback.
func wantNoRollback(t *testing.T, release *tree, m *member) {
	t.Helper()
	m.shutDown()
	launch(t, release, m)
	m.await("/readyz to say why it fails", func() bool {
		a := request(http.MethodGet, m.web, "/readyz")
		return a.status != http.StatusOK && strings.Contains(a.body, "this release cannot read the log")
	})
	var status struct{ Role string }
	if m.call("status", "", &status); status.Role != "client" {
		t.Errorf("got the role %s, want client", status.Role)
	}
	m.wantHeld("k")
}

// adoptFrom makes m adopt a new lock of holder, which then releases it by its handle.
func (m *member) adoptFrom(holder *member) (before, after grant) {
	m.t.Helper()
	before = holder.lock("key=moving")
	m.call("adopt", before.query(), &after)
	holder.call("release", before.query(), nil)
	return before, after
}

func TestTheLogKeepsItsFormatUntilTheLastOldVoterHasGone(t *testing.T) {
	mixedWithLatest(t, func(t *testing.T, release *tree) {
		members := newMembers(t, "member-", 3, setup{ttl: updateTTL, witness: serveWitness(t)})
		updated, old := members[0], members[2]
		launch(t, working, members[:2]...)
		launch(t, release, old)
		awaitReady(members...)
		leaderFirst(members)
		restored := updated.lock("key=k&detached=1h")

		crashAll(t, members)
		if a := updated.try("adopt", restored.query()); a.status != http.StatusGone {
			t.Fatalf("adopting a restored lock beside an old voter: got %s, want ErrNotHeld", a.body)
		}
		for _, m := range []*member{updated, old} {
			if before, after := m.adoptFrom(members[1]); after != before {
				t.Errorf("beside an old voter, the adopter got %+v, want %+v", after, before)
			}
		}
		wantRollback(t, release, old, members)

		// Finishing the update doesn't raise the format, but adopting a lock then does.
		old.restart(t, working)
		leaderFirst(members)
		wantRollback(t, release, old, members)
		old.restart(t, working)
		leaderFirst(members)
		var adopted grant
		if updated.call("adopt", restored.query(), &adopted); adopted.Fence <= restored.Fence {
			t.Errorf("the adopter got the token %d, want more than %d", adopted.Fence, restored.Fence)
		}
		wantNoRollback(t, release, old)
		for _, pair := range [][2]*member{{old, updated}, {updated, old}} {
			if before, after := pair[0].adoptFrom(pair[1]); after.Fence <= before.Fence || after.Handle != before.Handle {
				t.Errorf("with an old client, the adopter of %+v got %+v, want a higher token and the same handle", before, after)
			}
		}
	})
}

func TestLongLocksOnlyEndARollingRollbackOnceTheyAreRestored(t *testing.T) {
	mixedWithLatest(t, func(t *testing.T, release *tree) {
		members := startCluster(t, working, 3, setup{ttl: updateTTL, witness: serveWitness(t)})
		leaderFirst(members)
		crashAll(t, members) // has nothing to restore
		members[0].lock("key=k&detached=1h")
		many := lockSet{150, time.Hour}
		many.each(func(key string) {
			if a := members[0].try("lock", key+many.option()); a.status != http.StatusOK {
				t.Errorf("locking %s: got %s, want a grant", key, a.body)
			}
		})
		last := members[2]
		wantRollback(t, release, last, members)

		last.restart(t, working)
		leaderFirst(members)
		crashAll(t, members)
		wantNoRollback(t, release, last)
	})
}
