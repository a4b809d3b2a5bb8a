// Package overview collects the data of the dashboard, and carries out an operator's actions.
//
// Voters and standbys record graphs and events all the time, from local data only. All other work
// begins with a request: the serving process asks the leader for a diagnose.Facts, or builds the
// view itself if no leader answers.
package overview

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/bootstrap"
	"github.com/godistlock/distlock/internal/client"
	"github.com/godistlock/distlock/internal/dashboard/diagnose"
	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/membership"
	"github.com/godistlock/distlock/internal/peers"
	"github.com/godistlock/distlock/internal/recovery"
	"github.com/godistlock/distlock/internal/state"
	"github.com/godistlock/distlock/internal/transport/mux"
	"github.com/godistlock/distlock/internal/transport/rpc"
	"github.com/godistlock/distlock/internal/wire"
)

const (
	cacheFor      = time.Second
	leaderTimeout = 700 * time.Millisecond // the process then answers by itself
	actionTimeout = 900 * time.Millisecond // an HTTP handler may take a second
)

var errOldLeader = errors.New("the leader runs an older version; update it")

// Sources holds the parts of a node that a Service uses.
type Sources struct {
	Local      *state.Local
	Peers      *peers.Peers
	Prober     *recovery.Prober
	Client     *client.Client
	Membership *membership.Manager
	Driver     *bootstrap.Driver
	Rejected   func() []mux.RejectedPeer
}

// Service serves the dashboard of one process. It is safe for concurrent use.
type Service struct {
	Sources
	record record

	served *cache[diagnose.Overview] // for HTTP clients
	built  *cache[[]byte]            // for other processes, while this process leads
	disks  *cache[[]diagnose.Disk]

	fetching, building slots // for pages of keys; a request to the leader itself takes both

	proven    diagnose.Overview                 // the leader's last answer; guarded by served
	shown     atomic.Pointer[diagnose.Overview] // the last value of served
	reforming atomic.Bool

	// Calls counts the calls that this process has answered, and Builds the views that it has built
	// as the leader. Tests read them.
	Calls, Builds atomic.Int64
}

// New returns a Service. The caller starts Run.
func New(src Sources) *Service {
	return &Service{
		Sources: src, fetching: make(slots, maxPages), building: make(slots, maxPages),
		served: newCache[diagnose.Overview](cacheFor), built: newCache[[]byte](cacheFor), disks: newCache[[]diagnose.Disk](disksFor),
	}
}

// Overview describes the cluster. It blocks for at most 700 ms. Callers share the result and must
// not modify it. If ctx ends during another caller's request, or the node has stopped, the result
// has no data.
func (s *Service) Overview(ctx context.Context) diagnose.Overview {
	o, err := s.served.get(ctx, func() (diagnose.Overview, error) {
		o := s.diagnose(s.view())
		s.shown.Store(&o)
		return o, nil
	})
	if err != nil || s.Local.Ctx.Err() != nil {
		return s.diagnose(diagnose.Facts{Overview: diagnose.Overview{At: time.Now()}})
	}
	return o
}

// view returns the leader's view, or else the local one. Several callers wait for it, so it takes
// no caller's context.
func (s *Service) view() diagnose.Facts {
	ctx, cancel := context.WithTimeout(s.Local.Ctx, leaderTimeout)
	defer cancel()
	if lost := s.leaderLost(); ctx.Err() != nil || !lost.IsZero() && time.Since(lost) >= diagnose.NoLeaderAfter {
		return s.localView(s.Prober.Outage(ctx))
	}
	// Probe the voters while the leader is late: afterwards no time is left.
	var outage recovery.Outage
	var probe sync.WaitGroup
	failed := make(chan struct{})
	probe.Go(func() { // ends with ctx
		select {
		case <-ctx.Done():
			return
		case <-failed:
		case <-time.After(leaderTimeout - recovery.ProbeTimeout):
		}
		outage = s.Prober.Outage(ctx)
	})
	v, err := ask[diagnose.Facts](ctx, s, wire.CallOverview, nil)
	if err == nil {
		cancel()
		probe.Wait()
		s.proven = v.Overview
		return v
	}
	close(failed)
	probe.Wait()
	v = s.localView(outage)
	if errors.Is(err, errOldLeader) {
		v.Leader.Name = s.Peers.Leader()
		v.Old = append(v.Old, v.Leader.Name)
		slices.Sort(v.Old)
		v.Old = slices.Compact(v.Old)
	}
	return v
}

// diagnose adds the facts of the serving process to v, and the findings.
func (s *Service) diagnose(v diagnose.Facts) diagnose.Overview {
	v.At, v.From, v.Group = v.At.Local(), s.Local.Config.Name, s.Local.Config.Group
	v.Stopped = s.Local.Ctx.Err() != nil
	if err := s.Local.Failure(); err != nil {
		v.Failure = err.Error()
	}
	v.SessionTTL = cmp.Or(v.SessionTTL, s.Local.ClusterTTL().Seconds())
	s.addOutsiders(&v)
	v.Waiting, v.Members, v.Events = notNull(v.Waiting), notNull(v.Members), notNull(v.Events)
	h := &v.History
	h.Step, h.Grants, h.Waiters, h.GaveUp = int(step/time.Second), notNull(h.Grants), notNull(h.Waiters), notNull(h.GaveUp)
	return diagnose.Diagnose(v)
}

func notNull[T any](list []T) []T {
	if list == nil {
		return []T{}
	}
	return list
}

// leaderLost returns since when this process has no leader; zero if it has one.
func (s *Service) leaderLost() time.Time {
	if !s.Peers.ConnectedLeader().IsZero() {
		return time.Time{}
	}
	return s.Local.LeaderLostAt()
}

// Answer serves wire.CallOverview, wire.CallKeys and wire.CallLogWrite.
func (s *Service) Answer(ctx context.Context, kind uint8, body []byte) ([]byte, error) {
	s.Calls.Add(1)
	switch {
	case s.Local.Config.Hooks.NoDashboard:
		return nil, wire.UnknownCall(kind)
	case kind == wire.CallLogWrite:
		return json.Marshal(s.Local.LogWrites.Slowest())
	}
	term := s.Local.AwaitTerm(ctx)
	switch {
	case term == nil:
		return nil, leader.ErrNotLeader
	case kind == wire.CallKeys:
		return s.answerKeys(ctx, term, body)
	}
	return s.built.get(ctx, func() ([]byte, error) {
		// The barrier returns before all followers have its entry, so it must not count as their lag.
		committed := term.Replica.Raft.CommitIndex()
		if err := term.Barrier(ctx); err != nil {
			return nil, err
		}
		s.Builds.Add(1)
		return json.Marshal(s.leaderView(ctx, term, committed))
	})
}

// ask calls the leader and decodes its answer. It retries until ctx ends.
func ask[T any](ctx context.Context, s *Service, kind uint8, body []byte) (none T, _ error) {
	old := false
	reply, err := client.RetryRead(ctx, s.Client, func() ([]byte, error) {
		local := func(ctx context.Context, _ *leader.Term) ([]byte, error) { return s.Answer(ctx, kind, body) }
		var reply []byte
		var err error
		// A page of keys can be large, and must not delay renewals on the session's connection.
		if conn := s.Peers.LeaderConn(); conn != nil && kind == wire.CallOverview {
			reply, err = conn.Call(ctx, kind, body)
		} else {
			reply, err = s.Client.AskLeader(ctx, local, kind, body)
		}
		var remote *rpc.RemoteError
		if old = errors.As(err, &remote) && remote.Text == wire.UnknownCall(kind).Error(); old {
			err = nil // a retry would get the same answer
		}
		return reply, err
	})
	switch {
	case err != nil && s.Local.Ctx.Err() != nil:
		return none, base.ErrClosed
	case err != nil:
		return none, err
	case old:
		return none, errOldLeader
	}
	return decode[T](reply)
}
