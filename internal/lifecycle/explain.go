package lifecycle

import (
	"context"
	"errors"
	"fmt"

	"github.com/godistlock/distlock/internal/base"
)

// This file adds the cause to the errors of a process that can't acquire locks.

// ExplainLock is explain for a lock call. If the call timed out during startup, it also suggests
// how to avoid that, because a service that exits on this error restarts the grace period each time
// it comes back.
func (j *Joiner) ExplainLock(err error) error {
	isStarting := !j.wasReady.Load()
	if isStarting && errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, base.ErrBusy) {
		return fmt.Errorf("%w; this process is still starting, so call WaitReady before the first lock", j.explain(err))
	}
	return j.explain(err)
}

// explain adds the current cause to an error that matches ErrNoQuorum.
func (j *Joiner) explain(err error) error {
	if !errors.Is(err, base.ErrNoQuorum) {
		return err
	}
	if !j.state.hasJoined() {
		return j.ExplainJoin(err)
	}
	if why := j.node.Dashboard.Waiting(); why != "" {
		return fmt.Errorf("%w; %s", err, why)
	}
	return j.node.Dashboard.WithNetworkFault(err)
}

// ExplainJoin adds the join's progress to an error that matches ErrNoQuorum, unless the process has
// already joined.
func (j *Joiner) ExplainJoin(err error) error {
	if !errors.Is(err, base.ErrNoQuorum) || j.state.hasJoined() {
		return err
	}
	switch pending := j.sessions.Pending(); {
	case pending == nil && j.settings.DataDir != "":
		return fmt.Errorf("%w; %s", err, j.logNotOpen())
	case pending != nil && !errors.Is(pending, base.ErrNoQuorum):
		return fmt.Errorf("%w; %v", err, pending)
	}
	return fmt.Errorf("%w; %s", err, j.joinProgress())
}

// joinProgress describes what the process is waiting for. If a peer was rejected over the secret,
// it adds any warning about how ours was written, which the node doesn't know about.
func (j *Joiner) joinProgress() string {
	progress := j.node.JoinProgress()
	if j.settings.SecretWarning != "" {
		for _, peer := range j.node.Mux().RejectedPeers() {
			if peer.Reason == "secret" {
				return progress + "; " + j.settings.SecretWarning
			}
		}
	}
	return progress
}

func (j *Joiner) logNotOpen() string {
	return fmt.Sprintf("the log in DataDir %q is not open yet", j.settings.DataDir)
}

// unready returns why this process can't acquire locks right now, or nil. It can't detect reasons
// that only the leader knows about.
func (j *Joiner) unready() error {
	switch {
	case j.state.Stopped() != nil:
		return j.state.Stopped()
	case j.state.isLeaving():
		return base.ErrLeaving
	case !j.state.hasJoined(), !j.sessions.Ready():
		return j.explain(base.ErrNoQuorum)
	}
	return nil
}
