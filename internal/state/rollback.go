package state

import (
	"context"
	"errors"
	"fmt"

	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/replica/store"
	"github.com/godistlock/distlock/internal/wire"
)

// CheckSeenFence stops this member and returns an error if the state of term lacks a grant with the
// fence seen. name is the process that reports the fence; for a relayed connection it is the relay.
//
// A leader that was deposed and does not know it yet lacks the grants of its successor, and must
// not stop. So the leader first commits an entry in its own term. No leader of a later term can
// then have sent the fence, because none was elected before the report arrived.
func (st *Local) CheckSeenFence(ctx context.Context, term *leader.Term, seen wire.SeenFence, name string) error {
	if !term.LacksFence(seen) {
		return nil
	}
	if err := term.Barrier(ctx); err != nil {
		return err
	}
	if term.View().Term() != term.Number { // Raft has lost and won the leadership since term began
		return leader.ErrNotLeader
	}
	err := fmt.Errorf("the log of this cluster lacks grants: process %q reports fence %d, which is not in the log; "+
		"probably a voter's DataDir was restored from an older copy (a backup or a VM snapshot), or a disk lost data that it had confirmed; "+
		"stop all processes, move the DataDirs of all processes away and start the processes again; never restore or copy a DataDir", name, seen.Fence)
	term.RevokeSessions()
	err = st.markUnusable(err)
	st.Fail(err)
	term.EndAsync()
	return err
}

// markUnusable keeps the DataDir from being used again. Several processes can report lost fences at
// the same time: the first writes the reason.
func (st *Local) markUnusable(reason error) error {
	st.unusableOnce.Do(func() {
		if st.Config.Dir == "" {
			return
		}
		if err := store.MarkUnusable(st.Config.Dir, reason.Error()); err != nil {
			reason = errors.Join(reason, err)
		}
	})
	return reason
}
