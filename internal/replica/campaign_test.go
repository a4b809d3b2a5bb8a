package replica

import (
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/sim/virtualtime"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
)

// The zero contactID stands for "none" in suspicion and followerState. If it were also the last
// contact of a new replica, that replica would suspect a leader that it never had. And follow would
// count its first pre-vote as a repeated one, whose pause is 0, if the first configuration arrived
// in mid-call.
func TestANewReplicaHasHadNoPreVote(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		r := startUnconnected(t, nil)
		defer r.Shutdown()
		if silent, gone := r.suspects(); silent || gone {
			t.Errorf("a new replica suspects its leader: silent %v, gone %v", silent, gone)
		}

		f := followerState{began: time.Now().Add(-SuspectAfter)}
		time.Sleep(SuspectAfter + HeartbeatInterval/3)
		r.follow(&f)
		if f.backoff != firstPreVoteBackoff {
			t.Errorf("after a silence, the pause before the second pre-vote is %v; want %v", f.backoff, firstPreVoteBackoff)
		}
	})
}

// The first contact after a long silence may arrive while follow runs, which then asks to be called
// again at a time long past. If that counted as lag, it would extend the timeouts of the recovery.
func TestTheSilenceOfALeaderIsNoLag(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		var awaitsContact atomic.Pointer[Replica]
		lag := &base.Lag{Yield: func() {
			if r := awaitsContact.Swap(nil); r != nil {
				r.validator.lastHeartbeat.Store(&contactID{term: 2, at: time.Now()})
			}
		}}
		r := startUnconnected(t, lag)
		defer r.Shutdown()
		longAgo := time.Now()
		time.Sleep(10 * time.Second)
		awaitsContact.Store(r)
		r.validator.lastHeartbeat.Store(&contactID{term: 1, at: longAgo})
		time.Sleep(HeartbeatInterval)
		if awaitsContact.Load() != nil {
			t.Fatal("the replica has not looked for a contact")
		}
		if got := lag.Extension(1); got != 0 {
			t.Errorf("an idle process has a lag of %v", got)
		}
	})
}

// startUnconnected starts a replica that has no configuration, and reaches no other server.
func startUnconnected(t *testing.T, lag *base.Lag) *Replica {
	t.Helper()
	cfg := unconnectedConfig()
	cfg.Lag = lag
	r, err := Start(cfg, nil)
	mustDo(t, err)
	return r
}

func unconnectedConfig() Config {
	server := wire.NewUUID()
	return Config{
		Server: server, Memory: NewMemory(), FSM: raftfsm.New(), Logger: base.NewRaftLog(slog.New(slog.DiscardHandler)),
		OnResult: func(*raftfsm.Result) {},
		Streams: NewStreams(server, Network{
			CloseAll: func() {}, Resolve: func(wire.UUID) (string, bool) { return "", false }, Changed: func() <-chan struct{} { return nil },
		}),
	}
}
