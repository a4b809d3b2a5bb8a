package distlocktest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/node"
	"github.com/godistlock/distlock/internal/sim/simhost"
	"github.com/godistlock/distlock/internal/sim/simnet"
)

const port = ":7950"

// Cluster is a set of processes on a simulated network. Process 0 is named m0 and has the address
// 10.0.0.1:7950, and so on. The methods are safe for concurrent use. They fail the test if an index
// is out of range, or if they wait for more than two minutes.
type Cluster struct {
	harness
	net     *simnet.Net
	peers   []string     // the addresses of the processes that New has started
	skipped atomic.Int64 // the sum of the calls of Skip, as a time.Duration

	mu        sync.Mutex // guards the fields below
	processes []*process
	reasons   []func() error // why each run of a process has stopped
	cut       []string       // the hosts in all calls of Cut since the last Heal
}

// New starts n processes in memory and returns when all can take locks and the voters are complete.
// They stop with the test. change may modify the Config of process i. SessionTTL is 2s, or 10s in a
// synctest bubble. New waits that long, because every new cluster has a grace period; in a bubble
// that costs only milliseconds. Call New in the bubble that uses the cluster.
func New(t testing.TB, n int, change ...func(i int, c *distlock.Config)) *Cluster {
	t.Helper()
	if n < 1 {
		t.Fatalf("distlocktest: New needs at least one process, not %d", n)
	}
	c := &Cluster{harness: newHarness(t), net: simnet.New(1)}
	if !c.virtual { // in a bubble, the delay lets time pass during a loop of lock calls
		c.net.SetDelays(0, 0)
	}
	for i := range n {
		c.peers = append(c.peers, simhost.IP(i)+port)
	}
	for i := range n {
		p := c.add(distlock.Config{Name: fmt.Sprint("m", i), Expect: max(min(n, 3), n/2+1), SessionTTL: c.ttl})
		for _, f := range change {
			f(i, &p.config)
		}
	}
	// Cleanups run in reverse order. So the processes stop before the test removes a directory that
	// change has made with t.TempDir, which Windows refuses while a file in it is open.
	t.Cleanup(c.stop)
	c.start(firstStart, c.all()...)
	return c
}

// add creates a process on a new host, and completes cfg for that host.
func (c *Cluster) add(cfg distlock.Config) *process {
	c.mu.Lock()
	defer c.mu.Unlock()
	i := len(c.processes)
	p := &process{checkForPanic: c.checkForPanic, host: simhost.Host{Net: c.net, IP: simhost.IP(i), Clock: simhost.NewClock()}}
	cfg.Bind = p.host.IP + port
	cfg.Peers = slices.Clone(c.peers)
	cfg.Insecure = true
	cfg.Logger = c.log.Logger(i)
	node.Reveal(&cfg).Join = p.join
	node.Reveal(&cfg).Start = p.start
	p.config = cfg
	p.hooks.NoSetupWarnings = true
	p.hooks.Wall = c.Now
	p.hooks.FenceFloor = fenceFloor
	p.hooks.Applied = noteFences
	c.processes = append(c.processes, p)
	c.net.Host(p.host.IP) // a partition affects only the hosts that the network knows
	for _, ip := range c.cut {
		c.net.Cut(ip, p.host.IP)
	}
	return p
}

// startKind says whether processes found the cluster or return to it.
type startKind int

const (
	firstStart startKind = iota
	restart
)

// start joins the processes concurrently and waits for their roles. The first error fails the test.
// After a restart it also waits until another process may fail.
func (c *Cluster) start(kind startKind, processes ...*process) {
	c.t.Helper()
	ctx, fail := context.WithCancelCause(context.Background())
	defer fail(nil)
	var wg sync.WaitGroup
	for _, p := range processes {
		wg.Go(func() { // ends with Join
			if _, err := p.join(ctx, p.config); err != nil {
				fail(fmt.Errorf("start %s: %w", p.config.Name, err))
			}
		})
	}
	wg.Wait()
	if err := context.Cause(ctx); err != nil {
		c.t.Fatalf("distlocktest: %v", err)
	}
	// Wait for gossip first. The leader would otherwise cache an incomplete plan of the roles.
	for _, p := range processes {
		c.await(func() error { return p.lists(len(processes)) })
	}
	for _, p := range processes {
		c.await(func() error { return p.settled(kind == restart && c.intact()) })
	}
}

// intact reports whether all processes that may vote run and are connected.
func (c *Cluster) intact() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.cut) == 0 && !slices.ContainsFunc(c.processes, (*process).down)
}

func (c *Cluster) stop() {
	c.note("the test has ended")
	c.log.CopyWarnings(nil)
	for _, p := range c.all() {
		p.kill()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, reason := range c.reasons {
		if err := reason(); errors.Is(err, base.ErrPanic) {
			c.t.Errorf("distlocktest: a process has stopped: %v", err)
		}
	}
}

// checkForPanic makes the test fail at its end if reason then returns a panic. A panic only stops
// the distlock.Cluster, which the code under test may not even notice.
func (c *Cluster) checkForPanic(reason func() error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.reasons = append(c.reasons, reason)
}

func (c *Cluster) all() []*process {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.processes // add only appends
}

func (c *Cluster) process(i int) *process {
	c.t.Helper()
	all := c.all()
	if i < 0 || i >= len(all) {
		c.t.Fatalf("distlocktest: there is no process %d; the indexes are 0 to %d", i, len(all)-1)
	}
	return all[i]
}

// Member returns the current Cluster of process i. Between Kill and Start, that Cluster is closed.
func (c *Cluster) Member(i int) *distlock.Cluster {
	c.t.Helper()
	return c.process(i).cluster.Load()
}

// Leader waits for a leader and returns its index. A process that is paused, or disconnected from
// the majority, does not count.
func (c *Cluster) Leader() int {
	c.t.Helper()
	var leader int
	c.await(func() error {
		leader = slices.IndexFunc(c.all(), (*process).leads)
		if leader < 0 {
			return errors.New("there is no leader; a majority of the voters must run and be connected")
		}
		return nil
	})
	return leader
}

// Kill stops process i like SIGKILL. Its own locks report ErrClosed. The other processes get the
// keys after SessionTTL, or when process i starts again. They need a majority of the voters for
// that: two of three.
func (c *Cluster) Kill(i int) {
	c.t.Helper()
	c.note("Kill(%d)", i)
	c.process(i).kill()
}

// Start starts process i again, with the same name. If the process still runs, Start kills it
// first. Start blocks until the process is ready, like /readyz: it can take locks and has its role,
// and another process may fail next. While the test keeps another process that may vote killed,
// paused or cut off, Start does not wait for the last of these.
//
// Like distlock.Join, Start needs a majority, and fails the test after Config.JoinTimeout. So after
// you have killed most voters, start them concurrently, unless they have a Config.Witness.
func (c *Cluster) Start(i int) *distlock.Cluster {
	c.t.Helper()
	c.note("Start(%d)", i)
	p := c.process(i)
	p.kill()
	c.start(restart, p)
	return p.cluster.Load()
}

// Pause stops network and clock of process i, not its goroutines. Others get its locks, while
// process i still sees them as held. That takes SessionTTL; Pause itself does not block. The others
// need a majority of the voters for that: two of three.
//
// Unlock and the end of Do block during the pause, so call Resume first.
func (c *Cluster) Pause(i int) {
	c.t.Helper()
	c.note("Pause(%d)", i)
	c.process(i).host.Pause()
}

// Resume ends Pause. Process i then learns that its locks are lost. A pause of less than 0.8
// SessionTTL may leave them held, as in production.
func (c *Cluster) Resume(i int) {
	c.t.Helper()
	c.note("Resume(%d)", i)
	p := c.process(i)
	p.host.Resume()
	p.checkDeadlines()
}

// Suspend moves the clock of process i by d at once, as if its machine had slept. Its locks are
// lost. A d of less than 0.8 SessionTTL may leave them held, as in production.
func (c *Cluster) Suspend(i int, d time.Duration) {
	c.t.Helper()
	if d < 0 {
		c.t.Fatalf("distlocktest: Suspend for %s: a clock cannot go backwards", d)
	}
	c.note("Suspend(%d, %s)", i, d)
	p := c.process(i)
	p.host.Clock.Jump(d)
	p.checkDeadlines()
}

// Skip moves the wall clock of all processes forward by d, so that a nightly job is tested in
// milliseconds. Only schedules and the displayed times follow that clock. Sessions, TTL, Detached,
// Cooldown and package time do not, and no lock is lost. If several ticks of a job lie within d,
// only the last one runs, as after an outage. To run each, skip one interval at a time. Now tells a
// job how late it is.
//
// Skip waits a moment before the jump, so that a RunCron that has just been started sees the old
// time, and after it, so that a short run has ended. In a synctest bubble that is reliable.
// In real time, wait for the job's effect yourself. The fences follow that clock ten minutes later,
// so another run of the tests may begin with smaller ones.
func (c *Cluster) Skip(d time.Duration) {
	c.t.Helper()
	if d < 0 {
		c.t.Fatalf("distlocktest: Skip %s: a clock cannot go backwards", d)
	}
	<-time.After(skipPause)
	c.note("Skip(%s)", d)
	c.skipped.Add(int64(d))
	for _, p := range c.all() {
		if member := p.running(); member != nil {
			node.Reveal(&p.config).Inspect(member).Node.Jobs().ClockChanged()
		}
	}
	<-time.After(skipPause)
}

// skipPause is enough for the commits with which a job begins or ends a run.
const skipPause = 250 * time.Millisecond

// Now returns the wall clock of all processes: time.Now plus all calls of Skip. Ticks are times of
// that clock. So give Now to a job in place of time.Now, to test what it does when it runs late.
func (c *Cluster) Now() time.Time { return time.Now().Add(time.Duration(c.skipped.Load())) }

// Cut disconnects these processes from all others. Earlier cuts remain. They still reach their
// Config.Witness.
func (c *Cluster) Cut(group ...int) {
	c.t.Helper()
	c.note("Cut(%v)", group)
	var hosts []string
	for _, i := range group {
		hosts = append(hosts, c.process(i).host.IP)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.cut = append(c.cut, hosts...)
	c.net.Partition(hosts)
}

// Heal removes all cuts. It does not wait until the processes have reconnected.
func (c *Cluster) Heal() {
	c.note("Heal()")
	c.mu.Lock()
	defer c.mu.Unlock()
	c.cut = nil
	c.net.HealAll()
}

// Config returns a Config for code that calls distlock.Join or distlock.Start itself. It has NoVote
// set, and the cluster-wide settings of process 0. Do not change its addresses.
//
// Each call adds a process with the next index: after New(t, 3), Pause(3) pauses the first one.
// Member returns nil for that index until that call has returned. The process stops with the test.
func (c *Cluster) Config(name string) distlock.Config {
	first := c.process(0).config
	return c.add(distlock.Config{
		Name: name, NoVote: true, Group: first.Group, Expect: first.Expect, Voters: first.Voters,
		Secret: first.Secret, Secrets: slices.Clone(first.Secrets), TLS: first.TLS, SessionTTL: first.SessionTTL,
		Witness: first.Witness, WitnessTimeout: first.WitnessTimeout,
	}).config
}
