package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/harness/testport"
	"github.com/godistlock/distlock/raftfsm"
)

var ports = testport.Range{Low: 3000, High: 3600}

// config returns the Config of a process of the fixtures. The first three addresses are its peers.
func config(name, dir, addr string, addrs []string) distlock.Config {
	return distlock.Config{
		Name: name, Group: "fixture", Bind: addr, Peers: addrs[:3], Expect: 3, NoVote: name == "client", DataDir: dir,
		Secret: "the secret of the fixtures, 32 bytes or more", JoinTimeout: time.Minute,
	}
}

// start starts the named processes with the directories out/1, out/2 and so on.
func start(t *testing.T, out string, addrs []string, names ...string) []*distlock.Cluster {
	t.Helper()
	all, errs := make([]*distlock.Cluster, len(names)), make([]error, len(names))
	var joining sync.WaitGroup
	for i, name := range names {
		joining.Go(func() {
			all[i], errs[i] = distlock.Join(config(name, filepath.Join(out, strconv.Itoa(i+1)), addrs[i], addrs))
			if errs[i] == nil {
				t.Cleanup(func() { all[i].Close() })
			}
		})
	}
	joining.Wait()
	check(t, errors.Join(errs...))
	return all
}

func within(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	return ctx
}

// listing returns one line for each key in use, except "short", which expires during the test.
func listing(t *testing.T, c *distlock.Cluster) (lines []string) {
	for _, l := range must(c.Locks(within(t), "")) {
		line := fmt.Sprintf("%s, %d waiters", l.Key, len(l.Waiters))
		for _, h := range l.Holders {
			line += fmt.Sprintf("; %s %d/%d fence %d detached %v %q", l.Mode, h.Weight, l.Limit, h.Fence, h.Detached, h.Value)
		}
		if l.Key != "short" {
			lines = append(lines, line)
		}
	}
	return lines
}

func checkCrashedLocks(t *testing.T, c *distlock.Cluster) {
	t.Helper()
	grants := grantsOf(t, "crashed")
	holder := func(kind, name, value string) string {
		return fmt.Sprintf("; %s fence %d detached true %q", kind, grants[name].Fence, value)
	}
	const exclusive = "exclusive 1/0"
	want := []string{
		"adopted, 0 waiters",
		"all/1, 0 waiters" + holder(exclusive, "all", ""),
		"all/2, 0 waiters" + holder(exclusive, "all", ""),
		"extended, 0 waiters" + holder(exclusive, "extended", ""),
		"forced, 0 waiters",
		"queued, 0 waiters" + holder(exclusive, "queued", ""),
		"semaphore, 0 waiters" + holder("limit 3/5", "semaphore", ""),
		"session-cooldown, 0 waiters",
		"shared, 0 waiters" + holder("shared 1/0", "shared/1", "") + holder("shared 1/0", "shared/2", ""),
		"snapshot, 0 waiters" + holder(exclusive, "snapshot", "in the snapshot"),
		"tail, 0 waiters" + holder(exclusive, "tail", "in the tail"),
	}
	if got := listing(t, c); !slices.Equal(got, want) {
		t.Errorf("the cluster has\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func TestConvertedClusterHasTheOldLocks(t *testing.T) {
	t.Parallel()
	names := []string{"c", "a", "b", "client"} // the log of c lacks the tail
	out := converted(t, copyOf(t, "crashed", names...)...)
	addrs := ports.Pick(t, 4)
	all := start(t, out, addrs, names...)
	checkCrashedLocks(t, all[3])
	for _, c := range all {
		check(t, c.Close())
	}
	c := start(t, out, addrs, names...)[0]
	ctx := within(t)
	grants := grantsOf(t, "crashed")
	checkCrashedLocks(t, c)

	if h := must(c.Holders(ctx, "snapshot"))[0]; !strings.Contains(h.Caller, "main.go") || h.Since.Before(time.UnixMicro(int64(h.Fence)).Add(-time.Minute)) {
		t.Errorf("the holder lost its caller or its time: %+v", h)
	}
	for _, key := range []string{"snapshot", "tail", "all/2", "shared", "forced", "adopted", "session-cooldown"} {
		if _, err := c.TryLock(ctx, key); !errors.Is(err, distlock.ErrHeld) {
			t.Errorf("TryLock of %q: %v, want ErrHeld", key, err)
		}
	}
	if _, err := c.TryLock(ctx, "semaphore", distlock.Limit(5), distlock.Weight(3)); !errors.Is(err, distlock.ErrHeld) {
		t.Errorf("TryLock of 3 more units of 5: %v, want ErrHeld", err)
	}
	must(c.TryLock(ctx, "semaphore", distlock.Limit(5), distlock.Weight(2)))
	for _, key := range []string{"session", "released", "awaited/1", "awaited/2"} {
		if l := must(c.TryLock(ctx, key)); l.Fence() <= grants["last"].Fence {
			t.Errorf("%q has fence %d, and the old cluster reached %d", key, l.Fence(), grants["last"].Fence)
		}
	}
	must(c.Lock(ctx, "short")) // its timer runs

	check(t, c.CheckFence(ctx, "snapshot", grants["snapshot"].Fence))
	adopted := must(c.Adopt(ctx, grants["snapshot"].Handle))
	if old := grants["snapshot"]; adopted.Fence() <= old.Fence || adopted.Handle() != old.Handle {
		t.Errorf("Adopt returned %v and %v for %v, want a higher token and the same handle", adopted.Fence(), adopted.Handle(), old)
	}
	check(t, errors.Join(adopted.Extend(ctx, time.Hour), adopted.Unlock(ctx)))
	for _, name := range []string{"all", "shared/1", "shared/2", "queued", "extended", "semaphore"} {
		check(t, c.Release(ctx, grants[name].Handle))
	}
	must(c.TryLock(ctx, "all/2"))
	for _, name := range []string{"released", "session", "adopted"} {
		if err := c.Release(ctx, grants[name].Handle); !errors.Is(err, distlock.ErrNotHeld) {
			t.Errorf("Release of %q, which has ended: %v, want ErrNotHeld", name, err)
		}
	}
	check(t, c.ForceUnlock(ctx, "tail"))
	if _, err := c.TryLock(ctx, "tail"); !errors.Is(err, distlock.ErrHeld) {
		t.Errorf("TryLock of a forced lock that has a cooldown: %v, want ErrHeld", err)
	}
}

func TestTimersKeepTheirRemainingTime(t *testing.T) {
	out := converted(t, copyOf(t, "crashed", "a", "b")...)
	fsm := raftfsm.New()
	check(t, fsm.Restore(must(os.Open(must(filepath.Glob(out + "/1/snapshots/*/state.bin"))[0]))))
	want := map[string]time.Duration{
		"snapshot": time.Hour, "tail": time.Hour, "all/1": time.Hour, "shared": time.Hour, "semaphore": time.Hour, "queued": time.Hour,
		"extended": 48 * time.Hour, "short": 3 * time.Second, "forced": 2 * time.Hour, "session-cooldown": 3 * time.Hour, "adopted": 4 * time.Hour,
	}
	missing := maps.Clone(want)
	for _, timer := range fsm.View().Timers() {
		delete(missing, timer.Key)
		if left := time.Duration(timer.Left) * time.Millisecond; left > want[timer.Key] || left < want[timer.Key]*9/10 {
			t.Errorf("%q has %v left, want %v", timer.Key, left, want[timer.Key])
		}
	}
	if len(missing) > 0 {
		t.Errorf("these timers are missing: %v", missing)
	}
}

func TestVoterWithoutADirectoryJoinsAsANewMember(t *testing.T) {
	t.Parallel()
	out := converted(t, copyOf(t, "crashed", "c", "b")...)
	addrs := ports.Pick(t, 3)
	checkCrashedLocks(t, start(t, out, addrs, "c", "b")[0])
	a := must(distlock.Join(config("a", filepath.Join(out, "empty"), addrs[2], addrs)))
	defer a.Close()
	checkCrashedLocks(t, a)
	for ctx := within(t); a.Status().Role != distlock.Voter; time.Sleep(10 * time.Millisecond) {
		check(t, ctx.Err())
	}
}

func TestClusterWithAReplacedVoterAndNoSnapshot(t *testing.T) {
	t.Parallel()
	names := []string{"a", "c", "d"}
	c := start(t, converted(t, copyOf(t, "replaced", names...)...), ports.Pick(t, 3), names...)[1]
	for _, g := range grantsOf(t, "replaced") {
		check(t, c.Release(within(t), g.Handle))
	}
}

// Expect is 1, so a process with an empty directory would bootstrap a cluster of its own.
func TestConvertedProcessAloneBootstrapsNoCluster(t *testing.T) {
	t.Parallel()
	out := converted(t, copyOf(t, "replaced", "a", "b", "c")...)
	for dir, name := range map[string]string{"1": "a", "3": "c"} {
		cfg := config(name, filepath.Join(out, dir), ports.Pick(t, 1)[0], make([]string, 3))
		cfg.Peers = nil
		cfg.Expect = 1
		cfg.JoinTimeout = 2 * time.Second
		if c, err := distlock.Join(cfg); !errors.Is(err, distlock.ErrNoQuorum) {
			t.Errorf("Join of %q: %v, want ErrNoQuorum", name, err)
			if err == nil {
				c.Close()
			}
		}
	}
}

func TestLibraryRefusesAnOldDirectoryUnchanged(t *testing.T) {
	addrs := ports.Pick(t, 3)
	for _, dir := range copyOf(t, "crashed", "a", "client") {
		check(t, os.WriteFile(filepath.Join(dir, "reform"), nil, 0o600))
		before := describe(t, dir)
		_, err := distlock.Join(config(filepath.Base(dir), dir, addrs[0], addrs))
		if text := fmt.Sprint(err); !strings.Contains(text, "distlock-convert") || strings.Contains(text, "corrupt") {
			t.Errorf("Join: %v", err)
		}
		if after := describe(t, dir); after != before {
			t.Errorf("Join changed\n%sto\n%s", before, after)
		}
	}
}
