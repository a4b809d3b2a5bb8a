package compat

import (
	"net/http"
	"strings"
	"syscall"
	"testing"
	"time"
)

// v1.0.0-rc.9 can't read log format 6, which restores values. A rolling rollback is possible until
// the log rises to it.

// shutDown waits for a graceful shutdown of m's process.
func (m *member) shutDown() {
	m.t.Helper()
	m.cmd.Process.Signal(syscall.SIGTERM) // an ended process needs no signal
	m.awaitEnd()
}

// replaceVoter gives m a process of the given build, and waits until all members vote.
func replaceVoter(t *testing.T, m *member, to *tree, members []*member) {
	t.Helper()
	m.shutDown()
	start(t, to, m)
	leaderFirst(members)
}

// crashAll kills the members once the record has caught up with them, and starts each with the
// build that it had. The first one takes over alone. crashAll returns when all of them are voters
// again.
func crashAll(t *testing.T, w *witness, members []*member) {
	t.Helper()
	beat := w.record().Beat
	members[0].await("a heartbeat", func() bool { return w.record().Beat > beat+1 })
	for _, m := range members {
		m.kill()
	}
	for _, m := range members {
		start(t, m.build, m)
		m.call("unlock", m.lock("key=free").query(), nil) // waits out the grace period
	}
	leaderFirst(members)
}

// wantValue checks that key has one holder, with the given value.
func (m *member) wantValue(key, want string) {
	m.t.Helper()
	if got := m.locks(key); len(got) != 1 || len(got[0].Holders) != 1 || string(got[0].Holders[0].Value) != want {
		m.t.Errorf("%s: got %+v, want one holder with the value %q", key, got, want)
	}
}

func TestValuesAreOnlyRestoredOnceTheLastOldMemberHasGone(t *testing.T) {
	mixedWithLatest(t, func(t *testing.T, release *tree) {
		w := serveWitness(t)
		members := newMembers(t, "member-", 3, setup{ttl: updateTTL, witness: w})
		updated, last := members[0], members[2]
		launch(t, working, members[:2]...)
		launch(t, release, last)
		awaitReady(members...)
		leaderFirst(members)
		updated.lock("key=mixed&detached=1h&value=lost")
		crashAll(t, w, members)
		last.wantValue("mixed", "")

		// Neither the end of the update nor a stored value prevents a rollback.
		replaceVoter(t, last, working, members)
		updated.lock("key=stored&detached=1h&value=kept")
		replaceVoter(t, last, release, members)
		replaceVoter(t, last, working, members)

		updated.lock("key=updated&detached=1h&value=kept")
		crashAll(t, w, members)
		last.wantValue("updated", "kept")
		wantNoRollback(t, release, last)
	})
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
	m.wantHeld("updated")
}

// The release has filled the record and its pages without the values, which wouldn't fit.
func TestAnUpdateKeepsLocksThatWereStoredWithoutValues(t *testing.T) {
	mixedWithLatest(t, func(t *testing.T, release *tree) {
		w, set := serveWitness(t), lockSet{150, time.Hour}
		members := startCluster(t, release, 3, setup{ttl: updateTTL, witness: w})
		leaderFirst(members)
		for range 12 { // a few at a time go into the record itself
			members[0].lock("key=shared&shared=1&detached=1h&value=" + strings.Repeat("v", 1000))
		}
		set.acquire(members[0])
		for _, m := range members {
			replaceVoter(t, m, working, members)
		}
		crashAll(t, w, members)
		set.wantHeld(members[0])
		if got := members[0].locks("shared"); len(got) != 1 || len(got[0].Holders) != 12 {
			t.Errorf("got %+v, want 12 shared holders", got)
		}
	})
}
