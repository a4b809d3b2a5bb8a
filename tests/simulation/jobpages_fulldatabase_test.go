package simulation_test

import (
	"errors"
	"sync"
	"testing"
	"time"
)

// leaveOneConnection makes the store fail a call for a page while another one is running, as a
// database does that has no connection to spare.
func (s *pagedStore) leaveOneConnection() {
	var connection sync.Mutex
	s.setFault(func(int, bool) error {
		if !connection.TryLock() {
			return errors.New("too many connections")
		}
		defer connection.Unlock()
		time.Sleep(5 * time.Millisecond)
		return nil
	})
}

func TestVirtualAFullDatabaseLosesNoPauseInATakeover(t *testing.T) {
	withPages(t, 1, func(o persistent, store *pagedStore) {
		m, s := o.all[0], o.newJobSet(manyJobs, time.Hour)
		store.leaveOneConnection()
		s.start(m)()
		if got := s.pause(m, s.keys...); len(got) != manyJobs {
			o.Fatalf("got %d confirmed pauses, want %d", len(got), manyJobs)
		}
		s.wantPausedAfterCrash(m, s.keys)
	})
}

func TestVirtualAFullDatabaseLosesNoTickInARestart(t *testing.T) {
	withPages(t, 1, func(o persistent, store *pagedStore) {
		m, s := o.all[0], o.newJobSet(manyJobs, 2*jobsStored)
		store.leaveOneConnection()
		s.start(m)()
		o.LeaveInTurn(m)
		time.Sleep(2 * jobsStored)
		m.Start()
		s.start(m)()
		if got := s.runs.Load(); got != manyJobs {
			o.Errorf("a saved job is lost: got %d runs, want %d", got, manyJobs)
		}
	})
}
