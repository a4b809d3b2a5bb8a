package distlocktest

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/node"
	"github.com/godistlock/distlock/internal/session"
	"github.com/godistlock/distlock/internal/sim/memleader"
	"github.com/godistlock/distlock/internal/sim/simhost"
	"github.com/godistlock/distlock/internal/wire"
)

// Locker implements [distlock.Locker] with the methods Lock, TryLock, LockAll and Do. Its other
// methods inject faults, which are in effect when the method returns. It is safe for concurrent
// use.
type Locker struct {
	locker
	harness
	leader     *memleader.Leader
	own, other *client
}

// locker allows embedding the interface without an exported field.
type locker = distlock.Locker

// client is a process that consists only of a session.
type client struct {
	locker
	conn     memleader.Client
	clock    *simhost.Clock
	sessions *session.Manager
}

// NewLocker returns a distlock.Locker for unit tests: the real lock table and session code, without
// network and Raft. Order, fences, kinds of locks, deadlocks and errors are those of a cluster.
//
// The Locker stops with the test. SessionTTL is 2s, or 10s in a synctest bubble. Call NewLocker in
// the bubble that uses the Locker. Errors and the log call the Locker m0, and Other m1.
func NewLocker(t testing.TB) *Locker {
	t.Helper()
	l := &Locker{harness: newHarness(t)}
	l.leader = memleader.New(t, l.ttl)
	t.Cleanup(l.leader.Close)
	l.locked(func() {
		l.leader.Applied = noteFences
		l.leader.OpenAbove(fenceFloor())
	})
	l.own, l.other = l.newClient(0), l.newClient(1)
	l.locker = l.own.locker
	return l
}

func (l *Locker) newClient(i int) *client {
	l.t.Helper()
	c := &client{conn: memleader.Client{Leader: l.leader}, clock: simhost.NewClock()}
	name := fmt.Sprint("m", i)
	server := wire.NewUUID()
	instance := wire.NewUUID()
	sessions, err := session.Open(context.Background(), session.Config{
		Connect: c.conn.Connect, Clock: c.clock, TTL: l.ttl, Name: name, Logger: l.log.Logger(i),
		Create: func(nonce wire.UUID, previous uint64) wire.CreateSession {
			return wire.CreateSession{Nonce: nonce, Name: name, Server: server, Instance: instance, Previous: previous}
		},
	})
	if err != nil {
		l.t.Fatalf("distlocktest: %v", err)
	}
	l.t.Cleanup(sessions.Close)
	c.sessions = sessions
	c.locker = node.Reveal(new(distlock.Config)).NewLocker(sessions)
	return c
}

// Other returns another process that can hold a lock. Each call returns the same process. Lose and
// Pause do not affect it.
func (l *Locker) Other() distlock.Locker { return l.other }

// Held returns the keys that the tested code holds. They are sorted and distinct. A lock counts
// until its Done is closed, so also during Pause.
func (l *Locker) Held() []string { return l.own.sessions.HeldKeys() }

// Lose ends the session: every lock ends with ErrSessionLost, and new calls work.
func (l *Locker) Lose() {
	l.inject("Lose", func() { l.own.conn.EndSession(l.own.sessions.Session()) })
}

// Cut removes the leader: waits end with their context and ErrNoQuorum. Held locks end with
// ErrSessionLost within 0.8 SessionTTL. Both also apply to Other.
func (l *Locker) Cut() { l.inject("Cut", l.leader.Depose) }

// Heal ends Cut.
func (l *Locker) Heal() { l.inject("Heal", l.leader.Elect) }

// Pause works as in Cluster: it stops network and clock of the Locker, not its goroutines. Other
// gets its locks within SessionTTL, while the Locker still sees them as held.
//
// Unlock and the end of Do block during the pause, so call Resume first.
func (l *Locker) Pause() { l.inject("Pause", l.own.clock.Stop) }

// Resume works as in Cluster: it ends Pause, and the Locker then learns that its locks are lost. A
// pause of less than 0.8 SessionTTL may leave them held, as in production.
func (l *Locker) Resume() { l.inject("Resume", l.own.clock.Resume) }

// inject calls change. It then connects exactly those processes that run and have a leader, and
// waits until their sessions have noticed.
func (l *Locker) inject(name string, change func()) {
	l.note("%s()", name)
	clients := []*client{l.own, l.other}
	l.locked(func() {
		change()
		for _, c := range clients {
			if l.leader.Election() != nil || c.clock.Stopped() {
				c.conn.Block()
			} else {
				c.conn.Unblock()
			}
		}
	})
	l.await(func() error {
		l.leader.Mu.Lock()
		defer l.leader.Mu.Unlock()
		for _, c := range clients {
			if c.sessions.Ready() == c.conn.Blocked() {
				return errors.New(name + " has no effect on the session")
			}
		}
		return nil
	})
}

func (l *Locker) locked(f func()) {
	l.leader.Mu.Lock()
	defer l.leader.Mu.Unlock()
	f()
}
