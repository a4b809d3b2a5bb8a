package simulation_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/harness/fixture"
	"github.com/godistlock/distlock/internal/harness/replay"
	"github.com/godistlock/distlock/internal/harness/testhook"
	"github.com/godistlock/distlock/internal/node"
	"github.com/godistlock/distlock/internal/sim/simhost"
	"github.com/godistlock/distlock/internal/sim/simnet"
	"github.com/godistlock/distlock/internal/sim/virtualtime"
	"github.com/godistlock/distlock/internal/transport/discovery"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
)

// world is one simulation: a network and its members. Member 0 is named m0 and runs on the host
// 10.0.0.1, and so on.
type world struct {
	t       *testing.T
	seed    uint64
	rng     *rand.Rand // used only by the test's goroutine
	net     *simnet.Net
	began   time.Time
	logs    *logRing
	peers   []string
	names   discovery.Resolver // nil in tests that resolve no names
	members []*member
	history *history
	run     *replay.Run

	mu          sync.Mutex // guards directories
	directories []string   // each DataDir that a process has used
}

// member is a host and the process on it, if one runs.
type member struct {
	w        *world
	i        int
	ip       string
	cfg      distlock.Config
	proof    wire.Proof     // zero: a restart proves nothing
	clock    *simhost.Clock // the host's clock, which survives restarts
	hooks    node.Hooks
	lag      atomic.Int64 // a time.Duration for which its goroutines wait; see overload
	instance *instance    // the current or last run of the process

	mu      sync.Mutex        // guards c
	c       *distlock.Cluster // nil while no process has joined
	joining *joining          // the last begin, until crash; used only by the test's goroutine
}

// joining is a Join that runs in the background.
type joining struct {
	cancel context.CancelFunc
	done   chan struct{} // closed when Join has returned
	err    error         // the result of Join; valid after done is closed
}

type instance = simhost.Instance

// virtual runs f with one seed in the short tier, and with n consecutive seeds in the long tier.
func virtual(t *testing.T, n int, f func(w *world)) {
	t.Helper()
	virtualSeeds(t, seedsOfTier(t, n), f)
}

// virtualSeeds runs f once per seed, each in its own bubble, in parallel with other tests.
func virtualSeeds(t *testing.T, seeds []uint64, f func(w *world)) {
	t.Helper()
	if !fixture.Race { // with -race there is only one processor
		t.Parallel()
	}
	for _, seed := range seeds {
		t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) {
			t.Parallel()
			inBubble(t, seed, f)
		})
	}
}

// stuckAfter is the real time after which a simulation on the normal runtime counts as stuck. The
// limit is in real time, because virtual time stops while a goroutine waits for a mutex.
const stuckAfter = 4 * time.Minute

func inBubble(t *testing.T, seed uint64, f func(w *world)) {
	t.Helper()
	inBubbleFor(t, seed, stuckAfter, f)
}

// inBubbleFor is inBubble with a custom limit on real time.
func inBubbleFor(t *testing.T, seed uint64, limit time.Duration, f func(w *world)) {
	t.Helper()
	run := replay.Begin(t)
	var w *world
	var simulated time.Duration
	defer func() {
		run.End(simulated, w.net.Fingerprint())
		w.logs.printAtEnd(t)
	}()
	bubble := virtualtime.Test
	if replay.Exact {
		// The deterministic runtime needs no timer, because it notices a stuck run at once. It also
		// has its own settings for the garbage collector.
		bubble = synctest.Test
	} else {
		defer time.AfterFunc(limit, func() { panicWithStacks(t, seed) }).Stop()
	}
	bubble(t, func(t *testing.T) {
		w = newWorld(t, seed, run)
		defer func() { simulated = time.Since(w.began) }()
		defer w.end()
		f(w)
	})
}

func panicWithStacks(t *testing.T, seed uint64) {
	buf := make([]byte, 16<<20)
	panic(fmt.Sprintf("seed %d is stuck; rerun: %s\n%s", seed, commandFor(t, seed), buf[:runtime.Stack(buf, true)]))
}

func newWorld(t *testing.T, seed uint64, run *replay.Run) *world {
	w := &world{t: t, seed: seed, run: run, rng: rand.New(rand.NewPCG(seed, 0)), net: simnet.New(seed), began: time.Now(), logs: newLogRing()}
	w.history = newHistory(w)
	return w
}

// add creates n members configured by opts, without starting them. It resets every member's Peers
// to all members added so far.
func (w *world) add(n int, opts ...func(*member)) {
	for range n {
		m := w.newMember()
		w.peers = append(w.peers, m.cfg.Bind)
		m.cfg.JoinTimeout = 2 * time.Minute
		// With a lower Expect, members that start together can bootstrap several clusters.
		m.cfg.Expect = max(fixture.DefaultExpect, n/2+1)
		for _, o := range opts {
			o(m)
		}
	}
	for _, m := range w.members {
		m.cfg.Peers = w.peers
	}
}

// newMember returns a new member on a host of its own. It has no peers yet.
func (w *world) newMember() *member {
	i := len(w.members)
	m := &member{w: w, i: i, ip: simhost.IP(i), clock: simhost.NewClock()}
	m.cfg = distlock.Config{
		Name: fmt.Sprintf("m%d", i), Bind: m.ip + ":7950", Insecure: true, SessionTTL: 2 * time.Second,
		Logger: w.logs.Logger(i),
	}
	m.hooks.Store = skipSync
	m.hooks.Yield = func() { time.Sleep(time.Duration(m.lag.Load())) }
	w.members = append(w.members, m)
	w.net.Host(m.ip)
	return m
}

// restarts lets a restart of m prove that its previous instance is dead, as on a machine that has
// not rebooted.
func restarts(m *member) { m.proof = m.host().Proof() }

func (m *member) host() simhost.Host { return simhost.Host{Net: m.w.net, IP: m.ip, Clock: m.clock} }

// start joins all stopped members concurrently and waits for them.
func (w *world) start() {
	w.t.Helper()
	var wg sync.WaitGroup
	for _, m := range w.members {
		if m.cluster() == nil {
			wg.Go(func() {
				if err := m.join(context.Background()); err != nil {
					w.t.Errorf("%s: join: %v", m.cfg.Name, err)
				}
			})
		}
	}
	wg.Wait()
	if w.t.Failed() {
		w.t.FailNow()
	}
}

// startVoters calls start and waits until the cluster has the given number of voters.
func (w *world) startVoters(voters int) {
	w.t.Helper()
	w.start()
	w.within(20*time.Second, "the cluster has all its voters", func() bool { return w.voterCount() == voters })
}

// voterCount counts the running members that report themselves as voters.
func (w *world) voterCount() int {
	n := 0
	for _, m := range w.running() {
		if m.cluster().Status().Role == distlock.Voter {
			n++
		}
	}
	return n
}

func (m *member) cluster() *distlock.Cluster {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.c
}

// begin starts the member's process and does not wait for it.
func (m *member) begin() *joining {
	ctx, cancel := context.WithCancel(context.Background())
	j := &joining{cancel: cancel, done: make(chan struct{})}
	m.joining = j
	process := m.newInstance()
	go func() { // ends with Join
		defer close(j.done)
		j.err = m.joinAs(ctx, process)
	}()
	return j
}

func (m *member) join(ctx context.Context) error { return m.joinAs(ctx, m.newInstance()) }

func (m *member) newInstance() *instance {
	m.instance = m.host().NewInstance()
	return m.instance
}

func (m *member) joinAs(ctx context.Context, process *instance) error {
	cfg := m.cfg
	cfg.Logger = process.Logger(cfg.Logger)
	hooks := m.hooks
	if cfg.DataDir != "" {
		hooks.Store = mortalIn(process, hooks.Store)
	}
	c, err := testhook.Join(ctx, cfg, testhook.Environment{Network: process, Clock: m.clock, Proof: m.proofAt(cfg.DataDir), Machine: discovery.Machine{}, Names: m.w.names, Hooks: hooks})
	if err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.c = c
	return nil
}

// proofAt returns the proof of a process that uses the DataDir dir. It names the directory by a
// number, because the inode of its lock file differs from run to run.
func (m *member) proofAt(dir string) wire.Proof {
	w, proof := m.w, m.proof
	if dir == "" {
		return proof
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if !slices.Contains(w.directories, dir) {
		w.directories = append(w.directories, dir)
	}
	proof.Dir = fmt.Sprint("directory ", slices.Index(w.directories, dir))
	return proof
}

// crash kills the member's process. It closes the sockets first, so that no peer is notified.
func (m *member) crash() {
	if m.cluster() == nil && m.joining == nil {
		return
	}
	m.unplug()
	if m.joining != nil {
		m.joining.cancel()
		<-m.joining.done
		m.joining = nil
	}
	c := m.cluster()
	if c == nil {
		return
	}
	_ = c.Close()
	m.mu.Lock()
	m.c = nil
	m.mu.Unlock()
}

// unplug is the part of a crash that others notice; it does not block.
func (m *member) unplug() {
	m.w.history.crashed(m.i)
	m.host().Kill(m.instance)
}

// pause freezes the member's sockets and clock until thaw, when the clock jumps forward. Unlike in
// a real pause, its goroutines and Go timers keep running.
func (m *member) pause() {
	m.w.history.setPaused(m.i, true)
	m.host().Pause()
}

func (m *member) thaw() {
	m.host().Resume()
	m.w.history.setPaused(m.i, false)
}

// moveTo moves a stopped member to another host with its name and DataDir, as an orchestrator does.
// The other members are not told.
func (m *member) moveTo(ip string) {
	if open := m.w.net.Open(m.ip); open != 0 {
		m.w.t.Errorf("%s leaves %d sockets open at %s", m.cfg.Name, open, m.ip)
	}
	m.w.note("%s moves from %s to %s", m.cfg.Name, m.ip, ip)
	m.ip, m.cfg.Bind = ip, ip+":7950"
}

func (w *world) running() []*member {
	var out []*member
	for _, m := range w.members {
		if m.cluster() != nil {
			out = append(out, m)
		}
	}
	return out
}

// others returns the running members except m.
func (w *world) others(m *member) []*member {
	var out []*member
	for _, o := range w.running() {
		if o != m {
			out = append(out, o)
		}
	}
	return out
}

// leader waits until one of the given members reports itself as the leader, and returns it. The
// default is all running members.
func (w *world) leader(among ...*member) *member {
	w.t.Helper()
	if len(among) == 0 {
		among = w.running()
	}
	var found *member
	w.within(20*time.Second, "a leader is elected", func() bool {
		for _, m := range among {
			if c := m.cluster(); c != nil && c.Status().Leader == m.cfg.Name {
				found = m
				return true
			}
		}
		return false
	})
	return found
}

// within polls cond every 5 ms of virtual time and returns the time until it held. It fails the
// test after limit.
func (w *world) within(limit time.Duration, what string, cond func() bool) time.Duration {
	w.t.Helper()
	began := time.Now()
	for !cond() {
		if time.Since(began) >= limit {
			w.fatalf("not within %s: %s", limit, what)
		}
		time.Sleep(5 * time.Millisecond)
	}
	return time.Since(began)
}

// until returns a context that ends after d of virtual time, or with the test.
func (w *world) until(d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), d)
	w.t.Cleanup(cancel)
	return ctx
}

func (w *world) fatalf(format string, args ...any) {
	w.t.Helper()
	w.t.Fatalf("%s: %s", time.Since(w.began), fmt.Sprintf(format, args...))
}

func (w *world) errorf(format string, args ...any) {
	w.t.Helper()
	w.t.Errorf("%s: %s", time.Since(w.began), fmt.Sprintf(format, args...))
}

// note adds a line from the test to the members' log.
func (w *world) note(format string, args ...any) { w.logs.add(-1, fmt.Sprintf(format, args...)) }

// inject gives a random fault the next number, notes it in the log, and reports whether the caller
// must cause it. It returns false if the run leaves that number out, as the shrinker does.
//
// The caller draws all random numbers of the fault before it calls inject, and calls it in any
// state of the cluster, because the other faults must keep their numbers and their times when one
// is left out.
func (w *world) inject(format string, args ...any) bool {
	text := fmt.Sprintf(format, args...)
	number, happens := w.run.Inject(time.Since(w.began), text)
	if happens {
		w.note("fault %d: %s", number, text)
	}
	return happens
}

// lock takes a lock and fails the test on an error.
func (m *member) lock(key string) *distlock.Lock {
	m.w.t.Helper()
	l, err := m.cluster().Lock(m.w.until(20*time.Second), key)
	if err != nil {
		m.w.fatalf("%s: lock %q: %v", m.cfg.Name, key, err)
	}
	return l
}

func (w *world) unlock(l *distlock.Lock) {
	w.t.Helper()
	if err := l.Unlock(w.until(20 * time.Second)); err != nil {
		w.fatalf("unlock %q: %v", l.Key(), err)
	}
}

// recovers checks that every running member can lock within limit, and that no key stays in use.
// Call it after all faults have ended.
func (w *world) recovers(limit time.Duration) time.Duration {
	w.t.Helper()
	began := time.Now()
	var wg sync.WaitGroup
	for _, m := range w.running() {
		wg.Go(func() {
			ctx, cancel := context.WithTimeout(context.Background(), limit)
			defer cancel()
			for {
				l, err := m.cluster().Lock(ctx, "recovered")
				if err == nil {
					err = l.Unlock(ctx)
				}
				if err == nil {
					return
				}
				if ctx.Err() != nil || !errors.Is(err, distlock.ErrSessionLost) {
					w.errorf("%s can't lock and unlock within %s of the end of all faults: %v", m.cfg.Name, limit, err)
					return
				}
			}
		})
	}
	wg.Wait()
	took := time.Since(began)
	if w.t.Failed() {
		w.t.FailNow()
	}
	var left []distlock.LockInfo
	w.within(limit, "no key is held or waited for any more", func() bool {
		var err error
		left, err = w.running()[0].cluster().Locks(w.until(limit), "")
		if err != nil {
			w.fatalf("locks: %v", err)
		}
		if time.Since(began) > limit && len(left) > 0 {
			w.fatalf("left behind: %+v", left)
		}
		return len(left) == 0
	})
	return took
}

// end closes all members and checks that they leave nothing open. A goroutine that is left makes
// synctest fail.
func (w *world) end() {
	w.net.HealAll()
	for _, m := range w.members {
		w.net.Thaw(m.ip)
		if m.joining != nil {
			m.joining.cancel()
			<-m.joining.done
		}
		if c := m.cluster(); c != nil {
			_ = c.Close()
		}
		if open := w.net.Open(m.ip); open != 0 {
			w.t.Errorf("%s leaves %d sockets open", m.cfg.Name, open)
		}
	}
	if w.t.Failed() && !replay.Exact { // the command tests/replay prints its own advice
		name, _ := strings.CutSuffix(w.t.Name(), fmt.Sprint("/seed=", w.seed))
		w.t.Logf("rerun: %s\nlook for a failure that replays exactly: go run ./tests/replay sweep -time 5m -failfast -seed %d -run '^%s$'",
			w.rerun(), w.seed, strings.ReplaceAll(regexp.QuoteMeta(name), "'", "."))
	}
}

// rerun returns the command that runs this simulation again on the normal runtime.
func (w *world) rerun() string { return commandFor(w.t, w.seed) }

// whenApplied calls f with each entry that a member applies. It must be set before the member
// joins.
func whenApplied(f func(m *member, r *raftfsm.Result)) func(*member) {
	return func(m *member) { m.hooks.Applied = func(r *raftfsm.Result) { f(m, r) } }
}
