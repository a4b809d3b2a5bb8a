package backend

import (
	"time"

	"github.com/godistlock/distlock/internal/dashboard/diagnose"
	"github.com/godistlock/distlock/internal/leader"
)

// refusedLock is a lock that the cluster has refused because it stores nothing.
type refusedLock struct {
	duration time.Duration
	at       time.Time
}

// RecordRefusedLock notes that a caller was refused a lock of the given duration.
func (b *Backend) RecordRefusedLock(d time.Duration) {
	b.refusedLock.Store(&refusedLock{duration: d, at: time.Now()})
}

// giveUpLocksFor ends the wait for unknown locks. Unlike Reform, it can never end the cluster.
func (b *Backend) giveUpLocksFor(operator string) error {
	if err := b.formation.Reformer.GiveUpLocks(b.ctx); err != nil {
		return reformError{err}
	}
	b.cfg.Logger.Warn("an operator has confirmed that the holders of the previous cluster's unknown locks have stopped", "operator", operator)
	b.served.invalidate() // the cached overview still offers the action
	return nil
}

// addLongLocks adds what keeps term's cluster from granting long detached locks and cooldowns.
func (b *Backend) addLongLocks(v *diagnose.Facts, term *leader.Term) {
	w := b.formation.Witness
	if !term.View().Witnessed() {
		if r := b.refusedLock.Load(); r != nil && time.Since(r.at) < diagnose.RefusalsFor {
			v.RefusedLock = r.duration
		}
		return
	}
	if r := w.KeeperOf(term).LastRefusal(); time.Since(r.At) < diagnose.RefusalsFor {
		v.NoRoom = r.Reason
	}
	if err := w.UnknownLocks(term); err != nil {
		v.UnknownLocks = err.Error()
	}
	v.PagesRefusal = w.PagesRefusal()
}
