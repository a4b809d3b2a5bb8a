package sqltest

import (
	"context"
	"database/sql"
	"testing"
	"testing/synctest"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
)

// holding is a lock of process 0 that has been used in a guarded transaction.
type holding struct {
	*distlocktest.Cluster
	t    *testing.T
	lock *distlock.Lock
}

// loseSession partitions the holder until its session has expired.
func (h holding) loseSession() {
	h.Cut(0)
	time.Sleep(20 * time.Second)
	h.Heal()
	wants(h.t, "WaitReady", h.Member(0).WaitReady(h.t.Context()), nil)
}

func (h holding) adopt() {
	_, err := h.Member(1).Adopt(h.t.Context(), h.lock.Handle())
	wants(h.t, "Adopt", err, nil)
}

// In every case, the table has no token above the lock's.
func TestTxChecksTheLockItself(t *testing.T) {
	const expiry = 100 * time.Second
	ordinary, detached := distlock.TTL(expiry), distlock.Detached(expiry)
	for name, c := range map[string]struct {
		option distlock.LockOption
		event  func(holding)
		want   error
	}{
		"unlocked":     {ordinary, func(h holding) { h.lock.Unlock(h.t.Context()) }, distlock.ErrStaleFence},
		"expired":      {ordinary, func(holding) { time.Sleep(expiry + time.Second) }, distlock.ErrStaleFence},
		"session lost": {ordinary, holding.loseSession, distlock.ErrStaleFence},
		"adopted":      {ordinary, holding.adopt, distlock.ErrStaleFence},
		"downgrade with an unknown outcome": {ordinary, func(h holding) {
			h.Cut(0)
			ctx, cancel := context.WithTimeout(h.t.Context(), time.Second)
			defer cancel()
			wants(h.t, "Downgrade", h.lock.Downgrade(ctx), context.DeadlineExceeded)
		}, distlock.ErrInvalid},

		"detached, extended": {detached, func(h holding) {
			time.Sleep(expiry / 2)
			wants(h.t, "Extend", h.lock.Extend(h.t.Context(), expiry), nil)
			time.Sleep(expiry * 3 / 4)
		}, nil},
		"detached, extended by its handle": {detached, func(h holding) {
			time.Sleep(expiry / 2)
			wants(h.t, "Extend", h.Member(1).Extend(h.t.Context(), h.lock.Handle(), expiry), nil)
			time.Sleep(expiry * 3 / 4)
		}, nil},
		"detached, session lost": {detached, holding.loseSession, nil},
		"detached, expired":      {detached, func(holding) { time.Sleep(2 * expiry) }, distlock.ErrStaleFence},
		"detached, expired and locked again": {detached, func(h holding) {
			_, err := h.Member(1).Lock(h.t.Context(), "a", detached)
			wants(h.t, "Lock", err, nil)
		}, distlock.ErrStaleFence},
		"detached, adopted after a lost session": {detached, func(h holding) {
			h.loseSession()
			h.adopt()
		}, distlock.ErrStaleFence},
		"detached, partitioned": {detached, func(h holding) {
			h.Cut(0)
			time.Sleep(20 * time.Second)
		}, distlock.ErrStaleFence},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d := databases[0] // SQLite has no sockets, so it runs in virtual time
				db := d.open(t)
				g, stock := d.guard(t, db), stockOf(t, d, db)
				locks := distlocktest.New(t, 3)
				lock, err := locks.Member(0).Lock(t.Context(), "a", c.option)
				wants(t, "Lock", err, nil)
				wants(t, "the first Tx", g.Tx(t.Context(), db, lock, nothing), nil)

				c.event(holding{locks, t, lock})
				began := time.Now()
				err = g.Tx(t.Context(), db, lock, func(tx *sql.Tx) error {
					exec(t, tx, "UPDATE "+stock+" SET n = 1")
					return nil
				})
				wants(t, "Tx", err, c.want)
				if wrote := number(t, db, "SELECT SUM(n) FROM "+stock) > 0; wrote != (c.want == nil) {
					t.Errorf("Tx wrote: %t, want %t", wrote, c.want == nil)
				}
				if took := time.Since(began); took > 5*time.Second {
					t.Errorf("Tx took %s, want at most 5s", took)
				}
			})
		})
	}
}

func TestTxRejectsALostDetachedLockOfATestLocker(t *testing.T) {
	d := databases[0]
	db := d.open(t)
	locks := distlocktest.NewLocker(t)
	lock, err := locks.Lock(t.Context(), "a", distlock.Detached(time.Hour))
	wants(t, "Lock", err, nil)
	locks.Lose()
	wants(t, "Tx", d.guard(t, db).Tx(t.Context(), db, lock, nothing), distlock.ErrStaleFence)
}
