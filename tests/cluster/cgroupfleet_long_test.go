//go:build long && linux

package cluster_test

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/bits"
	"os"
	"os/exec"
	"runtime"
	"runtime/metrics"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/testkit/testhook"
)

// This file fills voters that each have a cgroup of their own, and then does all that takes further
// memory. The kernel is the judge: it kills a voter that exceeds its limit.

func init() { children["limited voter"] = serveInCgroup }

const (
	podMemory      = 256 << 20
	podSecret      = "0123456789abcdef0123456789abcdef"
	applicationEnv = "DISTLOCK_TEST_APPLICATION" // MiB of live heap
)

// serveInCgroup runs a member, and answers each line of its input with its use of resources, as
// soon as it is ready. It leaves when the input ends.
func serveInCgroup() error {
	if err := enterCgroup(); err != nil {
		return err
	}
	size, err := strconv.Atoi(os.Getenv(applicationEnv))
	if err != nil {
		return err
	}
	var application [][]byte
	for range size {
		application = append(application, bytes.Repeat([]byte{1}, 1<<20))
	}
	defer runtime.KeepAlive(application)
	cfg, err := distlock.ConfigFromEnv()
	if err != nil {
		return err
	}
	cfg.Logger = slog.Default()
	c, err := testhook.Join(context.Background(), cfg, withLongLocks(0))
	if err != nil {
		return err
	}
	ctx := context.Background()
	for in := bufio.NewScanner(os.Stdin); in.Scan(); {
		for testhook.Inspect(c).RoleStable(ctx) != nil { // as a readiness probe
			time.Sleep(200 * time.Millisecond)
		}
		if err := printUse(); err != nil {
			return err
		}
	}
	return c.Leave(ctx)
}

// printUse prints the peak of the resident memory, without the pages of the program's file, which
// the kernel can drop. It adds the collector's share of the time in which goroutines have run.
func printUse() error {
	peak, err := statusBytes("VmHWM")
	if err != nil {
		return err
	}
	program, err := statusBytes("RssFile")
	if err != nil {
		return err
	}
	samples := []metrics.Sample{{Name: "/cpu/classes/gc/total:cpu-seconds"}, {Name: "/cpu/classes/user:cpu-seconds"}}
	metrics.Read(samples)
	collector, rest := samples[0].Value.Float64(), samples[1].Value.Float64()
	fmt.Printf("%d MiB (%.0f %% collector)\n", (peak-program)>>20, 100*collector/(collector+rest))
	return nil
}

type limitedPod struct {
	*exec.Cmd
	addr, dir string
	in        io.WriteCloser
	out       *bufio.Reader
}

// A limitedFleet has three voters in cgroups, and a client in the process of the test.
type limitedFleet struct {
	*testing.T
	ctx     context.Context
	env     []string
	durable bool
	pods    []*limitedPod
	client  *distlock.Cluster
	keys    atomic.Uint64
}

func (f *limitedFleet) must(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

// start starts a process. dir is its DataDir, if the fleet is durable.
func (f *limitedFleet) start(addr, dir string) *limitedPod {
	p := &limitedPod{Cmd: child(f, "limited voter", f.env...), addr: addr, dir: dir}
	p.Env = append(p.Env, cgroupEnv+"="+newCgroup(f.T, podMemory), "DISTLOCK_NAME="+addr, "DISTLOCK_BIND="+addr)
	if f.durable {
		p.Env = append(p.Env, "DISTLOCK_DATA_DIR="+dir)
	}
	in, err := p.StdinPipe()
	f.must(err)
	out, err := p.StdoutPipe()
	f.must(err)
	p.in, p.out, p.Stderr = in, bufio.NewReader(out), f.Output()
	f.must(p.Start())
	context.AfterFunc(f.ctx, func() { p.Process.Kill() }) // ends a wait for its output
	f.Cleanup(func() { p.Wait() })                        // the context has killed it by then
	return p
}

// use waits until p is ready, and returns the output of printUse.
func (f *limitedFleet) use(p *limitedPod) string {
	f.Helper()
	fmt.Fprintln(p.in)
	line, err := p.out.ReadString('\n')
	if err != nil {
		f.Fatalf("%s has ended: %v", p.addr, p.Wait())
	}
	return strings.TrimSpace(line)
}

// logUse also waits until all voters have caught up. One that still reads a snapshot does not count
// for the majority, so the next failure could cost the client its session.
func (f *limitedFleet) logUse(after string) {
	f.Helper()
	var all []string
	for _, p := range f.pods {
		all = append(all, f.use(p))
	}
	f.Logf("peaks after %s: %s", after, strings.Join(all, ", "))
}

func (f *limitedFleet) leader() (i int) {
	eventually(f, f.ctx, "a leader", func() bool {
		i = slices.IndexFunc(f.pods, func(p *limitedPod) bool { return p.addr == f.client.Status().Leader })
		return i >= 0
	})
	return i
}

// repeat calls do up to n times from 256 callers, each time with a new key of 26 bytes. The keys
// are scattered, because that makes a garbage collection several times slower.
func (f *limitedFleet) repeat(n int64, do func(key string) error) (succeeded int64, firstErr error) {
	ctx, stop := context.WithCancelCause(f.ctx)
	defer stop(nil)
	var begun, done atomic.Int64
	var callers sync.WaitGroup
	for range 256 {
		callers.Go(func() {
			for ctx.Err() == nil && begun.Add(1) <= n {
				if err := do(fmt.Sprintf("order/%020d", bits.Reverse64(f.keys.Add(1)))); err != nil {
					stop(err)
					return
				}
				done.Add(1)
			}
		})
	}
	callers.Wait()
	return done.Load(), context.Cause(ctx)
}

// fill takes locks until one is refused, and releases 10,000 to make room for the traffic.
func (f *limitedFleet) fill(least int64, opts ...distlock.LockOption) {
	spare := make(chan *distlock.Lock, 10_000)
	held, err := f.repeat(1e6, func(key string) error {
		l, err := f.client.Lock(f.ctx, key, opts...)
		if err == nil {
			select {
			case spare <- l:
			default:
			}
		}
		return err
	})
	f.logUse(fmt.Sprint(held, " locks"))
	if held < least || !errors.Is(err, distlock.ErrLimit) {
		f.Fatalf("want ErrLimit after at least %d locks, but got %v", least, err)
	}
	_, err = f.repeat(int64(len(spare)), func(string) error { return (<-spare).Unlock(f.ctx) })
	f.must(err)
}

// traffic takes and releases n locks, whose values fill the log quickly. None may be refused.
func (f *limitedFleet) traffic(n int64) {
	f.Helper()
	ctx := testContext(f, time.Minute)
	value := distlock.Value(make([]byte, 1024))
	nothing := func(context.Context, distlock.Fence) error { return nil }
	if done, err := f.repeat(n, func(key string) error { return f.client.Do(ctx, key, nothing, value) }); err != nil {
		f.Fatalf("after %d of %d calls: %v", done, n, err)
	}
}

// pauseFollower lets a follower fall so far behind that it needs a snapshot.
func (f *limitedFleet) pauseFollower() {
	follower := f.pods[(f.leader()+1)%len(f.pods)]
	f.must(follower.Process.Signal(syscall.SIGSTOP))
	f.traffic(30_000)
	f.must(follower.Process.Signal(syscall.SIGCONT))
	f.traffic(20_000)
	f.logUse("a pause")
}

// killLeader also shows that both followers have caught up, because the traffic needs them. With a
// DataDir, the new process replays its log while it receives the entries that it has missed.
func (f *limitedFleet) killLeader() {
	i := f.leader()
	old := f.pods[i]
	f.must(old.Process.Kill())
	old.Wait()
	f.traffic(10_000)
	f.pods[i] = f.start(old.addr, old.dir)
	f.use(f.pods[i])
	f.traffic(9000)
	f.logUse("a failover")
}

func (f *limitedFleet) rollOut(addrs []string) {
	for i, old := range f.pods {
		f.pods[i] = f.start(addrs[i], f.TempDir())
		f.use(f.pods[i])
		f.Logf("peak before leaving: %s", f.use(old))
		f.must(old.in.Close())
		f.traffic(5000)
		f.must(old.Wait())
	}
	eventually(f, f.ctx, "the new processes vote", func() bool {
		lacksVote := func(p *limitedPod) bool {
			return !slices.ContainsFunc(f.client.Status().Members, func(m distlock.Member) bool { return m.Name == p.addr && m.Role == distlock.Voter })
		}
		return !slices.ContainsFunc(f.pods, lacksVote)
	})
	f.logUse("a rollout")
}

func TestLongFullVotersStayWithinTheirCgroups(t *testing.T) {
	detached := []distlock.LockOption{distlock.Detached(24 * time.Hour)}
	for _, c := range []struct {
		name        string
		goMemLimit  string
		application int // MiB
		opts        []distlock.LockOption
		least       int64
		failovers   int // each finds a log of another length
	}{
		{"plain", "off", 0, nil, 300_000, 1},
		{"detached", "off", 0, detached, 155_000, 1},
		{"application", "off", 140, detached, 25_000, 5},
		// With this GOMEMLIMIT, the library forces no collection.
		{"plain,GOMEMLIMIT", "230MiB", 0, nil, 300_000, 1},
		{"detached,GOMEMLIMIT", "230MiB", 0, detached, 155_000, 1},
		{"application,GOMEMLIMIT", "230MiB", 140, detached, 25_000, 5},
	} {
		for _, store := range []string{"memory", "durable"} {
			t.Run(c.name+"/"+store, func(t *testing.T) {
				addrs := freePorts(t, 7)
				f := &limitedFleet{T: t, ctx: testContext(t, 3*time.Minute), durable: store == "durable", env: []string{
					"DISTLOCK_PEERS=" + strings.Join(addrs, ","), "DISTLOCK_EXPECT=3", "DISTLOCK_SECRET=" + podSecret,
					"GOGC=100", "GOMEMLIMIT=" + c.goMemLimit, fmt.Sprint(applicationEnv, "=", c.application),
				}}
				for _, addr := range addrs[:3] {
					f.pods = append(f.pods, f.start(addr, t.TempDir()))
				}
				var err error
				f.client, err = distlock.Join(distlock.Config{
					Bind: addrs[6], Peers: addrs, Expect: 3, NoVote: true, Secret: podSecret,
					Logger: slog.New(slog.NewTextHandler(t.Output(), nil)),
				})
				f.must(err)
				defer f.client.Close()
				first := mustLock(t, f.ctx, f.client, "first")

				f.fill(c.least, c.opts...)
				f.pauseFollower()
				for range c.failovers {
					f.killLeader()
				}
				f.rollOut(addrs[3:6])
				mustUnlock(t, f.ctx, first)
			})
		}
	}
}
