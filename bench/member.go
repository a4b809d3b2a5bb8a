package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/rpc"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/pprof"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/bench/internal/spin"
	"github.com/godistlock/distlock/internal/sim/subprocess"
)

// memberMode as the first argument makes this program a member.
const memberMode = "member"

// member is the state of a measured child process.
type member struct {
	cluster *distlock.Cluster // set by the first command, which the parent awaits
	swarm   []*simulated      // used instead of cluster after doSwarm
	held    []held            // set by doHold, which the parent awaits before doFree
	cpu     *os.File          // the open profile; doProfile and doWrite never overlap
}

// runMember executes commands until the parent is gone. Process exit does all cleanup.
func runMember(in io.Reader, out io.Writer) {
	ignoreInterrupt()
	m := &member{}
	p := subprocess.NewPipe[answer, command](in, out)
	for {
		c, err := p.Receive()
		if err != nil {
			return
		}
		go func() { // ends with the process at the latest
			_ = p.Send(m.execute(c)) // Receive notices when the parent is gone
		}()
	}
}

func (m *member) execute(c command) answer {
	ctx, cancel := context.WithTimeout(context.Background(), c.Timeout)
	defer cancel()
	a := answer{ID: c.ID}
	var err error
	switch c.Do {
	case doJoin:
		err = m.join(ctx, c.Join)
	case doSwarm:
		err = m.joinSwarm(ctx, c.Swarm)
	case doAwait:
		a.Took, err = m.await(ctx, c.Await)
	case doLeave:
		a.Took, err = m.leave(ctx)
	case doLost:
		a.Lost = m.lost()
	case doIndex:
		a.Index, err = m.index(ctx)
	case doFirst:
		a.Took, err = m.first(ctx, c.Join)
	case doStatus:
		a.State = m.state()
	case doPair:
		a.Took, err = m.pairs(ctx, c.Key)
	case doLoad:
		a.Load, err = m.load(ctx, c.Load)
	case doQueue:
		err = m.queue(ctx, c.Key)
	case doServeBare:
		err = serveBare(c.Bare)
	case doCallBare:
		a.Load, err = callBare(ctx, c.Bare.Bind, c.Load)
	case doSpin:
		a.Took = spin.Until(time.Now().Add(c.Load.Warm+c.Load.Measure), max(1, c.Load.Callers))
	case doPersist:
		a.Index, a.Load = m.persist(ctx, c.Key, c.Load.Measure)
	case doLowerPriority:
		err = lowerPriority()
	case doHold:
		err = m.hold(ctx, c.Load)
	case doFree:
		err = m.free(ctx, c.Load)
	case doUsage:
		a.Usage, err = ownUsage(c.Collect)
	case doProfile:
		err = m.profile(c.File)
	case doWrite:
		err = m.writeProfiles(c.File)
	default:
		err = fmt.Errorf("unknown command %q", c.Do)
	}
	if err != nil {
		a.Error = err.Error()
	}
	return a
}

func (m *member) join(ctx context.Context, j *join) (err error) {
	m.cluster, err = joinAs(ctx, j)
	return err
}

func joinAs(ctx context.Context, j *join) (*distlock.Cluster, error) {
	cfg := distlock.Config{
		Name: j.Name, Bind: j.Bind, Peers: j.Peers, Expect: j.Expect, DataDir: j.Dir, Secret: j.Secret,
		NoVote:      j.NoVote,
		JoinTimeout: time.Hour, // ctx ends earlier
		Logger:      slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelInfo})),
	}
	if j.Witness != "" {
		client, err := rpc.Dial("tcp", j.Witness)
		if err != nil {
			return nil, err
		}
		cfg.Witness = witnessClient{client}
	}
	return distlock.JoinContext(ctx, cfg)
}

// first returns the time that Join and the first Lock take together.
func (m *member) first(ctx context.Context, j *join) (time.Duration, error) {
	began := time.Now()
	if err := m.join(ctx, j); err != nil {
		return 0, err
	}
	lock, err := m.cluster.Lock(ctx, "first")
	if err != nil {
		return 0, err
	}
	took := time.Since(began)
	return took, lock.Unlock(ctx)
}

func (m *member) state() *state { return stateOf(m.cluster) }

func stateOf(c *distlock.Cluster) *state {
	st := c.Status()
	s := &state{Ready: st.Ready, Leader: st.Leader, Voter: st.Role == distlock.Voter, Client: st.Role == distlock.Client}
	for _, o := range st.Members {
		// A suspect counts as alive, because possibly only this process cannot reach it.
		if o.State == distlock.Alive || o.State == distlock.Suspect {
			s.Alive++
		}
		if o.Role == distlock.Voter && o.State == distlock.Alive {
			s.Voters++
		}
	}
	return s
}

// ownUsage returns the usage of this process. If collect is set, it first frees all garbage.
func ownUsage(collect bool) (*usage, error) {
	if collect {
		runtime.GC() // finalizers and pools need two collections; FreeOSMemory is the second
		debug.FreeOSMemory()
	}
	u := &usage{}
	if err := u.read(); err != nil {
		return nil, err
	}
	var mem runtime.MemStats
	runtime.ReadMemStats(&mem)
	u.Heap = int64(mem.HeapAlloc)
	u.Goroutines = runtime.NumGoroutine()
	return u, nil
}

// mutexFraction is the sampling rate of the mutex profile. Sampling keeps the overhead low.
const mutexFraction = 100

func (m *member) profile(file string) error {
	f, err := os.Create(file + ".cpu")
	if err != nil {
		return err
	}
	if err := pprof.StartCPUProfile(f); err != nil {
		return errors.Join(err, f.Close())
	}
	runtime.SetMutexProfileFraction(mutexFraction)
	m.cpu = f
	return nil
}

// writeProfiles ends the CPU profile. It also writes the allocation and mutex profiles, which cover
// the whole life of the process.
func (m *member) writeProfiles(file string) error {
	pprof.StopCPUProfile()
	runtime.SetMutexProfileFraction(0)
	err := m.cpu.Close()
	for _, name := range []string{"allocs", "mutex"} {
		f, cerr := os.Create(file + "." + name)
		if cerr != nil {
			return errors.Join(err, cerr)
		}
		err = errors.Join(err, pprof.Lookup(name).WriteTo(f, 0), f.Close())
	}
	return err
}
