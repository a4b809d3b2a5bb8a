package cluster_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/testkit/testhook"
)

func init() { children["measured leader"] = measuredLeader }

// holdDetached takes n detached locks. Each of its callers stops at its first error.
func holdDetached(ctx context.Context, c *distlock.Cluster, n int64) (held int64, err error) {
	var begun, granted atomic.Int64
	var callers sync.WaitGroup
	errs := make([]error, 256)
	for caller := range errs {
		callers.Go(func() {
			for i := begun.Add(1); i <= n; i = begun.Add(1) {
				_, errs[caller] = c.Lock(ctx, fmt.Sprintf("order/%020d", i), distlock.Detached(24*time.Hour))
				if errs[caller] != nil {
					return
				}
				granted.Add(1)
			}
		})
	}
	callers.Wait()
	return granted.Load(), errors.Join(errs...)
}

// snapshotTwice makes c write a snapshot while it still has a full one.
func snapshotTwice(c *distlock.Cluster) error {
	raft := testhook.Inspect(c).Node.LocalRaft.Replica().Raft
	return errors.Join(raft.Snapshot().Error(), raft.Snapshot().Error())
}

// statusBytes returns a size that the kernel reports for this process.
func statusBytes(field string) (int64, error) {
	status, err := os.ReadFile("/proc/self/status")
	if err != nil {
		return 0, err
	}
	_, rest, _ := strings.Cut(string(status), field+":")
	var kib int64
	_, err = fmt.Sscan(rest, &kib)
	return kib << 10, err
}

// ownMemory returns the live heap of this process, and the peak of its resident memory.
func ownMemory() (heap, peak int64, err error) {
	peak, err = statusBytes("VmHWM")
	runtime.GC()
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc), peak, err
}

// measuredLeader is the only voter until its input ends. It then prints the growth of its memory.
func measuredLeader() error {
	heapBefore, peakBefore, err := ownMemory()
	if err != nil {
		return err
	}
	c, err := testhook.Join(context.Background(), distlock.Config{Bind: os.Getenv("DISTLOCK_BIND"), Expect: 1, Voters: 1, Insecure: true}, withLongLocks(0))
	if err != nil {
		return err
	}
	defer c.Close()
	if _, err := io.Copy(io.Discard, os.Stdin); err != nil {
		return err
	}
	if err := snapshotTwice(c); err != nil {
		return err
	}
	heap, peak, err := ownMemory()
	fmt.Println(heap-heapBefore, peak-peakBefore)
	return err
}

// BenchmarkCostOfDetachedLocks measures a leader without a DataDir, and the client that holds the
// locks. Run it with -benchtime 1x.
func BenchmarkCostOfDetachedLocks(b *testing.B) {
	for _, n := range []int64{100_000, 1_000_000} {
		b.Run(fmt.Sprint("locks=", n), func(b *testing.B) {
			for b.Loop() {
				measureDetached(b, n)
			}
		})
	}
}

func measureDetached(b *testing.B, n int64) {
	check := func(err error) {
		b.Helper()
		if err != nil {
			b.Fatal(err)
		}
	}
	ports := freePorts(b, 2)
	var out bytes.Buffer
	leader := child(b, "measured leader", "DISTLOCK_BIND="+ports[0])
	leader.Stdout, leader.Stderr = &out, os.Stderr
	input, err := leader.StdinPipe()
	check(err)
	check(leader.Start())
	client, err := distlock.Join(distlock.Config{Bind: ports[1], Peers: ports[:1], Expect: 1, Voters: 1, NoVote: true, Insecure: true})
	check(err)
	defer client.Close()
	before, _, err := ownMemory()
	check(err)
	_, err = holdDetached(b.Context(), client, n)
	check(err)
	after, _, err := ownMemory()
	check(err)
	check(errors.Join(input.Close(), leader.Wait()))
	var heap, peak int64
	_, err = fmt.Fscan(&out, &heap, &peak)
	check(err)
	b.ReportMetric(float64(heap/n), "leader-heap-B/lock")
	b.ReportMetric(float64(peak/n), "leader-resident-B/lock")
	b.ReportMetric(float64((after-before)/n), "holder-heap-B/lock")
}
