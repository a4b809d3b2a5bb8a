package simulation_test

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/godistlock/distlock"
)

// backUp copies the DataDir of m, which must not run.
func (m *member) backUp() (backup string) {
	m.w.t.Helper()
	backup = filepath.Join(m.w.t.TempDir(), "backup")
	if err := os.CopyFS(backup, os.DirFS(m.cfg.DataDir)); err != nil {
		m.w.fatalf("back up %s: %v", m.cfg.Name, err)
	}
	return backup
}

// startOn starts m, which must not run, on dir.
func (m *member) startOn(dir string) {
	m.w.t.Helper()
	m.cfg.DataDir = dir
	if err := m.join(m.w.until(time.Minute)); err != nil {
		m.w.fatalf("%s does not join on %s: %v", m.cfg.Name, dir, err)
	}
}

// longSessionClient makes m a client whose session does not expire during a test.
func longSessionClient(m *member) { m.cfg.NoVote, m.cfg.SessionTTL = true, time.Minute }

// grantedAgain locks key for m until its fence is greater than that of held.
func (m *member) grantedAgain(key string, held *distlock.Lock) *distlock.Lock {
	m.w.t.Helper()
	l := m.lock(key)
	for l.Fence() <= held.Fence() {
		m.w.unlock(l)
		l = m.lock(key)
	}
	return l
}

// noticesRollback waits until a running voter has stopped because its log lacks grants, and until
// at most one of the two locks counts as held.
func (w *world) noticesRollback(a, b *distlock.Lock, voters ...*member) {
	w.t.Helper()
	// A client that was isolated notices after 6 s that its connection is broken.
	const limit = 8 * time.Second
	both := fmt.Sprintf("a leader that lacks grants stops; %q is held with fence %d and with fence %d", a.Key(), a.Fence(), b.Fence())
	w.within(limit, both, func() bool {
		for _, m := range voters {
			if err := m.cluster().Err(); err != nil {
				if !strings.Contains(err.Error(), "restored from an older copy") {
					w.fatalf("%s stops for another reason: %v", m.cfg.Name, err)
				}
				return true
			}
		}
		return false
	})
	w.within(100*time.Millisecond, "one of two holders loses its lock", func() bool { return a.Err() != nil || b.Err() != nil })
}

// A voter that was restored from a backup helps to elect a leader that lacks grants. This leader
// grants a held key again. It stops as soon as the first holder connects to it, even if it has
// given greater fences by then, and the second holder loses its lock at once.
func TestVirtualVoterRestoredFromABackup(t *testing.T) {
	virtual(t, 4, func(w *world) {
		w.add(3, onDisk, restarts)
		w.add(2, longSessionClient)
		w.startVoters(3)
		first, second := w.members[3], w.members[4]
		leader := w.leader(w.members[:3]...)
		followers := w.others(leader)[:2]
		restored, away := followers[0], followers[1]
		restored.crash()
		backup := restored.backUp()
		restored.startOn(restored.cfg.DataDir)
		w.within(20*time.Second, "the voter is back", func() bool { return restored.cluster().Status().Ready })

		w.net.Isolate(away.ip)
		w.unlock(first.lock("first")) // entries sent before this one still reach away later
		held := first.lock("k")       // only leader and restored store this grant
		restored.crash()
		leader.crash()
		w.net.HealAll()
		w.net.Isolate(first.ip)
		restored.startOn(backup)
		again := second.grantedAgain("k", held)
		w.net.HealAll()
		w.noticesRollback(held, again, restored, away)
	})
}

// The only voter wins the same terms again after it was restored. The term's number must not hide
// that the fence is another leader's.
func TestVirtualOnlyVoterRestoredFromABackup(t *testing.T) {
	virtual(t, 2, func(w *world) {
		alone := func(m *member) { m.cfg.Expect, m.cfg.Voters = 3, 1 }
		w.add(1, onDisk, restarts, alone)
		w.add(2, longSessionClient, alone)
		w.startVoters(1)
		voter, first, second := w.members[0], w.members[1], w.members[2]
		voter.crash()
		backup := voter.backUp()
		voter.startOn(voter.cfg.DataDir)
		held := first.lock("k")
		voter.crash()
		w.net.Isolate(first.ip)
		voter.startOn(backup)
		again := second.grantedAgain("k", held)
		w.net.HealAll()
		w.noticesRollback(held, again, voter)
		voter.crash()
		if err := voter.join(w.until(time.Minute)); err == nil || !strings.Contains(err.Error(), "must not be used any more") {
			w.errorf("started again on that directory: %v", err)
		}
	})
}

// stopWatcher is a logger that makes the test fail when a member stops by itself.
type stopWatcher struct {
	slog.Handler
	w *world
}

func (h stopWatcher) Handle(ctx context.Context, r slog.Record) error {
	if r.Message == "this member stops" {
		r.Attrs(func(a slog.Attr) bool {
			h.w.errorf("a member stops: %v", a)
			return true
		})
	}
	return h.Handler.Handle(ctx, r)
}

func (h stopWatcher) WithAttrs(attrs []slog.Attr) slog.Handler {
	return stopWatcher{h.Handler.WithAttrs(attrs), h.w}
}

// Restarts, partitions and elections under load never make a leader report a rollback.
func TestLongRestartsAreNoRollback(t *testing.T) {
	onlyInLongTier(t)
	virtual(t, 2, func(w *world) {
		watched := func(m *member) { m.cfg.Logger = slog.New(stopWatcher{m.cfg.Logger.Handler(), w}) }
		w.add(3, onDisk, restarts, watched)
		w.add(2, restarts, watched, func(m *member) { m.cfg.NoVote = true })
		w.startVoters(3)
		l := (&load{workers: 3, keys: 3, hold: 20 * time.Millisecond}).begin(w)
		for range 6 {
			cut := w.members[w.rng.IntN(3)]
			w.net.Isolate(cut.ip)
			sleepUpTo(w.rng, time.Second)
			for _, m := range w.members[:3] {
				if w.rng.IntN(2) == 0 {
					m.crash()
				}
			}
			sleepUpTo(w.rng, time.Second)
			w.net.HealAll()
			w.start()
			sleepUpTo(w.rng, time.Second)
		}
		l.end()
		w.recovers(recoverWithin)
		w.history.check()
	})
}
