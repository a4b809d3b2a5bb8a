package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/node"
	"github.com/godistlock/distlock/internal/testkit/testhook"
	"github.com/godistlock/distlock/internal/testkit/testport"
)

// freePorts returns n addresses for members.
func freePorts(t testing.TB, n int) []string {
	t.Helper()
	if network := virtualNetworkOf(t); network != nil {
		return network.addHosts(n)
	}
	return testport.Distlock.Pick(t, n)
}

// members is a test cluster that runs inside this process.
type members struct {
	t       testing.TB
	configs []distlock.Config
	envs    []testhook.Environment // indexed like configs
	all     []*distlock.Cluster    // nil: not joined
}

// newMembers joins n members configured by opts, and closes them when the test ends.
func newMembers(t testing.TB, n int, opts ...func(i int, c *distlock.Config)) *members {
	t.Helper()
	return newMembersIn(t, n, func(int) testhook.Environment { return testhook.Machine() }, opts...)
}

// newMembersIn is newMembers with member i in env(i).
func newMembersIn(t testing.TB, n int, env func(i int) testhook.Environment, opts ...func(i int, c *distlock.Config)) *members {
	t.Helper()
	ports := freePorts(t, n)
	ms := &members{t: t, all: make([]*distlock.Cluster, n)}
	for i := range n {
		c := distlock.Config{
			Name: fmt.Sprintf("m%d", i), Bind: ports[i], Peers: ports, Expect: min(n, 3), Insecure: true,
			Logger: testLogger(t).With("m", i), OpenDashboard: true,
		}
		for _, o := range opts {
			o(i, &c)
		}
		ms.configs = append(ms.configs, c)
		ms.envs = append(ms.envs, env(i))
	}
	t.Cleanup(ms.closeAll)
	ms.joinAll()
	return ms
}

// withLongLocks returns an environment in which a cluster accepts long detached locks and cooldowns
// without storage.
func withLongLocks(int) testhook.Environment {
	env := testhook.Machine()
	env.Hooks.AcceptsLongLocks = true
	return env
}

// inBothModes runs a test with three members in memory and with three on disk.
func inBothModes(t *testing.T, test func(t *testing.T, ms *members)) {
	t.Run("memory", func(t *testing.T) { test(t, newMembers(t, 3)) })
	t.Run("durable", func(t *testing.T) { test(t, newMembers(t, 3, durable(t))) })
}

// virtualInBothModes is inBothModes in virtual time.
func virtualInBothModes(t *testing.T, test func(t *testing.T, ms *members)) {
	runVirtual(t, "memory", func(t *testing.T) { test(t, newMembers(t, 3)) })
	runVirtual(t, "durable", func(t *testing.T) { test(t, newMembers(t, 3, durable(t))) })
}

func durable(t testing.TB) func(int, *distlock.Config) {
	return func(_ int, c *distlock.Config) { c.DataDir = t.TempDir() }
}

// oneVoter is for tests that a change of the leader would fail. A single voter stays the leader.
func oneVoter(_ int, c *distlock.Config) { c.Voters = 1 }

func (ms *members) joinAll() {
	ms.t.Helper()
	var wg sync.WaitGroup
	for i := range ms.all {
		if ms.all[i] == nil {
			wg.Go(func() { ms.join(i) })
		}
	}
	wg.Wait()
	if ms.t.Failed() {
		ms.t.FailNow()
	}
}

// join joins member i; an error fails the test.
func (ms *members) join(i int) *distlock.Cluster {
	ms.t.Helper()
	c, err := joinIn(ms.t, ms.configs[i], ms.envs[i])
	if err != nil {
		ms.t.Errorf("member %d: %v", i, err)
		return nil
	}
	ms.all[i] = c
	return c
}

// add joins one more member. It copies the first member's Config, except for name and port.
func (ms *members) add(name string) *distlock.Cluster {
	ms.t.Helper()
	cfg := ms.configs[0]
	cfg.Name, cfg.Bind = name, freePorts(ms.t, 1)[0]
	ms.configs, ms.envs, ms.all = append(ms.configs, cfg), append(ms.envs, ms.envs[0]), append(ms.all, nil)
	return ms.join(len(ms.all) - 1)
}

func (ms *members) closeAll() {
	for _, c := range ms.all {
		if c != nil {
			c.Close()
		}
	}
}

// crash closes member i as a crash would and forgets it.
func (ms *members) crash(i int) {
	ms.all[i].Close()
	ms.all[i] = nil
}

// leader waits until a member reports itself as the leader, and returns its index.
func (ms *members) leader(ctx context.Context) int {
	ms.t.Helper()
	for ctx.Err() == nil {
		for i, c := range ms.all {
			if c != nil && c.Status().Leader == ms.configs[i].Name {
				return i
			}
		}
		waitABit(ctx)
	}
	ms.t.Fatal("no member leads")
	return -1
}

// waitABit paces a polling loop.
func waitABit(ctx context.Context) {
	select {
	case <-time.After(5 * time.Millisecond):
	case <-ctx.Done():
	}
}

// eventually polls until cond holds. It fails the test if ctx ends first.
func eventually(t testing.TB, ctx context.Context, what string, cond func() bool) {
	t.Helper()
	for !cond() {
		if ctx.Err() != nil {
			t.Fatalf("not in time: %s", what)
		}
		waitABit(ctx)
	}
}

func testContext(t testing.TB, d time.Duration) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), d)
	t.Cleanup(cancel)
	return ctx
}

// testLogger returns a logger that writes to t. It drops records that arrive after the test has
// ended.
func testLogger(t testing.TB) *slog.Logger {
	return slog.New(slog.NewTextHandler(testWriterOf(t), nil))
}

func testWriterOf(t testing.TB) *testWriter {
	w := &testWriter{t: t}
	t.Cleanup(func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.t = nil
	})
	return w
}

type testWriter struct {
	mu sync.Mutex // guards t
	t  testing.TB
}

func (w *testWriter) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.t != nil {
		w.t.Log(string(p[:len(p)-1]))
	}
	return len(p), nil
}

func mustLock(t testing.TB, ctx context.Context, l distlock.Locker, key string) *distlock.Lock {
	t.Helper()
	lock, err := l.Lock(ctx, key)
	if err != nil {
		t.Fatalf("lock %q: %v", key, err)
	}
	return lock
}

func mustUnlock(t testing.TB, ctx context.Context, l *distlock.Lock) {
	t.Helper()
	if err := l.Unlock(ctx); err != nil {
		t.Fatalf("unlock: %v", err)
	}
}

// joinIn is distlock.Join in env.
func joinIn(t testing.TB, cfg distlock.Config, env testhook.Environment) (*distlock.Cluster, error) {
	return joinUntil(t, context.Background(), cfg, env)
}

// joinUntil is distlock.JoinContext in env. In virtual time, the process runs on its simulated
// host. If it may stall, it is patient, and its restart is detected on every system.
func joinUntil(t testing.TB, ctx context.Context, cfg distlock.Config, env testhook.Environment) (*distlock.Cluster, error) {
	if network := virtualNetworkOf(t); network != nil {
		env = network.place(cfg, env)
	}
	if mayStall(t) {
		cfg, env = patient(cfg), withProof(env)
	}
	return testhook.Join(ctx, cfg, env)
}

// tryJoin is distlock.Join that also works in virtual time.
func tryJoin(t testing.TB, cfg distlock.Config) (*distlock.Cluster, error) {
	return joinIn(t, cfg, testhook.Machine())
}

// wantDone checks that l has ended with the given error.
func wantDone(t *testing.T, l *distlock.Lock, why error) {
	t.Helper()
	select {
	case <-l.Done():
	default:
		t.Errorf("Done of %q is open", l.Key())
	}
	if !errors.Is(l.Err(), why) {
		t.Errorf("Err of %q is %v; want %v", l.Key(), l.Err(), why)
	}
}

// hooked returns this machine's environment with the hooks h.
func hooked(h node.Hooks) testhook.Environment {
	env := testhook.Machine()
	env.Hooks = h
	return env
}
