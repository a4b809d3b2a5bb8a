package state

import (
	"errors"
	"fmt"

	"github.com/godistlock/distlock/internal/replica"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
)

// Fail stops this member's Raft traffic and then calls Config.Failed. Only the first call counts.
func (st *Local) Fail(err error) {
	st.failOnce.Do(func() {
		st.Failed.Store(true)
		st.Mux.Mute(wire.KindRaft, true)
		err = st.advise(err)
		st.failure.Store(&err)
		st.Logger.Error("cluster member stopped", "error", err)
		go st.Config.Failed(err) // the owner of the node waits for this goroutine
	})
}

// Failure returns the error of the first call of Fail, or nil.
func (st *Local) Failure() error {
	if err := st.failure.Load(); err != nil {
		return *err
	}
	return nil
}

// advise adds advice for the user to errors that have none.
func (st *Local) advise(err error) error {
	switch {
	case errors.Is(err, raftfsm.ErrVersion), !errors.Is(err, replica.ErrPoisoned):
		return err
	case errors.Is(err, replica.ErrStateMachine):
		return fmt.Errorf("%w; start this process again, and please report this as a bug of distlock", err)
	case st.Config.Dir == "":
		return fmt.Errorf("%w; check this process's memory, then start it again: it joins as a newcomer", err)
	}
	return fmt.Errorf("%w; check the disk under %q (health, space, permissions), then start this process again", err, st.Config.Dir)
}

// SetDiskHangs stops Raft's traffic while the disk hangs, so that the other voters elect a leader.
// Meanwhile this process does not lead.
func (st *Local) SetDiskHangs(on bool) {
	st.DiskHangs.Store(on)
	st.Mux.Mute(wire.KindRaft, on || st.Failed.Load())
	if on {
		st.Logger.Warn(fmt.Sprintf("disk does not respond: this process neither votes nor leads until it does, and stops after %v", replica.DefaultPoisonAfter),
			"reason", "a write to "+st.Config.Dir+" takes too long")
		if term := st.Term.Load(); term != nil {
			term.EndAsync()
		}
	} else {
		st.Logger.Info("disk responds again")
	}
	st.Notify()
}

// DiskHangsText explains why this process neither votes nor leads while DiskHangs is set.
func (st *Local) DiskHangsText() string {
	return "the disk of this process does not respond: a write to " + st.Config.Dir + " takes too long"
}
