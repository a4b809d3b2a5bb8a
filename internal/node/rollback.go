package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/replica/store"
	"github.com/godistlock/distlock/internal/wire"
)

// Raft assumes that a disk keeps what it has confirmed. A DataDir that was restored from a backup
// breaks that, and its leader could grant a held lock again. So each process that connects reports
// the latest fence that it has seen, and a leader whose log lacks that grant stops.

// revocationTime lets the connections send the revocations, because a member that stops drops all
// that it has queued. A revocation only shortens the harm: without it, a lock ends at its deadline.
const revocationTime = 4 * base.RoundTrip

// checkSeenFence stops this member and returns an error if the state of term lacks a grant with the
// fence seen. name is the process that reports the fence; for a relayed connection it is the relay.
func (n *Node) checkSeenFence(ctx context.Context, term *leader.Term, seen wire.SeenFence, name string) error {
	if err := term.Overtake(ctx, seen); err != nil {
		return err
	}
	if lost, err := term.HasLostFence(ctx, seen); !lost {
		return err
	}
	err := fmt.Errorf("the log of this cluster lacks grants: process %q reports fence %d, which is not in the log; "+
		"a voter's DataDir was probably restored from an older copy (a backup or a VM snapshot), or a disk lost acknowledged writes; "+
		"stop all processes, move all their DataDirs aside and restart them; never restore or copy a DataDir", name, seen.Fence)
	n.PauseTerms() // never resumed, because the member stops
	term.RevokeSessions()
	term.EndAsync()
	err = n.markUnusable(err)
	select {
	case <-time.After(revocationTime):
	case <-n.Done():
	}
	n.Fail(err)
	return err
}

// markUnusable keeps the DataDir from being used again. Several processes can report lost fences at
// the same time: the first writes the reason.
func (n *Node) markUnusable(reason error) error {
	n.unusableOnce.Do(func() {
		if n.Config.Dir == "" {
			return
		}
		if err := store.MarkUnusable(n.Config.Dir, reason.Error()); err != nil {
			reason = errors.Join(reason, err)
		}
	})
	return reason
}
