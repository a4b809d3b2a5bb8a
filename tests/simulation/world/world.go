package world

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/sim/simhost"
	"github.com/godistlock/distlock/internal/sim/simnet"
	"github.com/godistlock/distlock/internal/testkit/fixture"
	"github.com/godistlock/distlock/internal/testkit/replay"
	"github.com/godistlock/distlock/internal/transport/discovery"
)

// World is one simulation: a network and its members. Member 0 is named m0 and runs on the host
// 10.0.0.1, and so on.
type World struct {
	T       *testing.T
	Seed    uint64
	Rand    *rand.Rand // used only by the test's goroutine
	Net     *simnet.Net
	Began   time.Time
	Logs    *Log
	Peers   []string
	Names   discovery.Resolver // nil in tests that resolve no names
	Members []*Member
	History *History
	Replay  *replay.Run

	mu          sync.Mutex // guards directories
	directories []string   // every DataDir used so far
}

func newWorld(t *testing.T, seed uint64, run *replay.Run) *World {
	w := &World{T: t, Seed: seed, Replay: run, Rand: rand.New(rand.NewPCG(seed, 0)), Net: simnet.New(seed), Began: time.Now(), Logs: newLogRing()}
	w.History = w.NewHistory()
	return w
}

// Add creates n members configured by opts, without starting them. It resets every member's Peers
// to all members added so far.
func (w *World) Add(n int, opts ...func(*Member)) {
	for range n {
		m := w.NewMember()
		w.Peers = append(w.Peers, m.Config.Bind)
		m.Config.JoinTimeout = 2 * time.Minute
		// With a lower Expect, members that start together can bootstrap several clusters.
		m.Config.Expect = max(fixture.DefaultExpect, n/2+1)
		for _, o := range opts {
			o(m)
		}
	}
	for _, m := range w.Members {
		m.Config.Peers = w.Peers
	}
}

// NewMember returns a new member on its own host, with no Peers configured.
func (w *World) NewMember() *Member {
	i := len(w.Members)
	m := &Member{World: w, Index: i, IP: simhost.IP(i), Clock: simhost.NewClock()}
	m.Config = distlock.Config{
		Name: fmt.Sprintf("m%d", i), Group: fixture.DefaultGroup, Bind: m.IP + ":7950", Insecure: true, SessionTTL: 2 * time.Second,
		Logger: w.Logs.Logger(i), OpenDashboard: true,
	}
	m.Hooks.Store = SkipSync
	m.Hooks.Yield = func() { time.Sleep(time.Duration(m.Lag.Load())) }
	w.Members = append(w.Members, m)
	w.Net.Host(m.IP)
	return m
}

// Start joins all stopped members concurrently and waits for them.
func (w *World) Start() {
	w.T.Helper()
	var wg sync.WaitGroup
	for _, m := range w.Members {
		if m.Cluster() == nil {
			wg.Go(func() {
				if err := m.Join(context.Background()); err != nil {
					w.T.Errorf("%s: join: %v", m.Config.Name, err)
				}
			})
		}
	}
	wg.Wait()
	if w.T.Failed() {
		w.T.FailNow()
	}
}

// StartVoters calls [World.Start] and waits until the cluster has the given number of voters.
func (w *World) StartVoters(voters int) {
	w.T.Helper()
	w.Start()
	w.Within(20*time.Second, "the cluster has all its voters", func() bool { return w.VoterCount() == voters })
}

// Until returns a context that expires after d of virtual time.
func (w *World) Until(d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), d)
	w.T.Cleanup(cancel)
	return ctx
}

// Note adds a test message to the members' log.
func (w *World) Note(format string, args ...any) { w.Logs.Add(-1, fmt.Sprintf(format, args...)) }

// Unlock releases l, and fails the test on an error.
func (w *World) Unlock(l *distlock.Lock) {
	w.T.Helper()
	if err := l.Unlock(w.Until(20 * time.Second)); err != nil {
		w.Fatalf("unlock %q: %v", l.Key(), err)
	}
}

// JoinAll starts members and waits until they have joined.
func (w *World) JoinAll(members ...*Member) {
	for _, m := range members {
		m.Begin()
	}
	for _, m := range members {
		<-m.Joining.Done
		if m.Joining.Err != nil {
			w.Fatalf("%s: got join error %v, want nil", m.Config.Name, m.Joining.Err)
		}
	}
}

// LeaveInTurn shuts the members down gracefully, one at a time.
func (w *World) LeaveInTurn(members ...*Member) {
	for _, m := range members {
		if err := m.Leave(w.Until(time.Minute)); err != nil {
			w.Fatalf("%s: leave: %v", m.Config.Name, err)
		}
	}
}

// SleepWithin sleeps for d or until ctx is done, and reports whether ctx is still live.
func SleepWithin(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
	return ctx.Err() == nil
}
