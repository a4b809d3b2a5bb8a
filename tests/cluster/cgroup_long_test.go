//go:build long && linux

package cluster_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/hostmemory"
	"github.com/godistlock/distlock/internal/testkit/testhook"
)

func init() { children["cgroup"] = fillCgroup }

const cgroupEnv = "DISTLOCK_TEST_CGROUP"

// newCgroup makes a cgroup with a memory limit, or skips the test.
func newCgroup(t *testing.T, limit int) string {
	own, found := hostmemory.FindCgroup(os.DirFS("/"))
	if !found {
		t.Skip("this process has no visible cgroup")
	}
	dir, err := os.MkdirTemp(nearestParent(own.Dir), "distlock-test-")
	if err != nil {
		t.Skipf("this process cannot make a cgroup: %v", err)
	}
	t.Cleanup(func() {
		if err := os.Remove(dir); err != nil {
			t.Error(err)
		}
	})
	if err := os.WriteFile(filepath.Join(dir, own.LimitFile), fmt.Append(nil, limit), 0o600); err != nil {
		t.Skipf("the memory controller is not delegated to a new cgroup: %v", err)
	}
	return dir
}

// nearestParent returns the nearest cgroup whose children can have a memory limit. Under v1 that is
// dir itself. Under v2 it is usually an ancestor, because a cgroup with processes cannot pass on
// the memory controller.
func nearestParent(dir string) string {
	for ancestor := dir; ; ancestor = filepath.Dir(ancestor) {
		controllers, err := os.ReadFile(filepath.Join(ancestor, "cgroup.subtree_control"))
		if err != nil {
			return dir
		}
		if bytes.Contains(controllers, []byte("memory")) {
			return ancestor
		}
	}
}

// enterCgroup moves this process into the cgroup that its parent has made.
func enterCgroup() error {
	return os.WriteFile(filepath.Join(os.Getenv(cgroupEnv), "cgroup.procs"), fmt.Append(nil, os.Getpid()), 0o600)
}

// fillCgroup enters a cgroup, and takes locks until they are refused. It is both leader and holder,
// which needs the most memory.
func fillCgroup() error {
	ctx := context.Background()
	if err := enterCgroup(); err != nil {
		return err
	}
	c, err := testhook.Join(context.Background(), distlock.Config{Bind: "127.0.0.1:0", Expect: 1}, withLongLocks(0))
	if err != nil {
		return err
	}
	defer c.Close()
	first, err := c.Lock(ctx, "first")
	if err != nil {
		return err
	}
	held, err := holdDetached(ctx, c, 200_000)
	if !errors.Is(err, distlock.ErrLimit) || held < 20_000 {
		return errors.Join(fmt.Errorf("want ErrLimit after at least 20,000 locks, but got %d", held), err)
	}
	if err := snapshotTwice(c); err != nil {
		return err
	}
	workBesideTheLocks()
	_, peak, err := ownMemory()
	fmt.Printf("%d locks, and a peak of %d MiB", held, peak>>20)
	return errors.Join(err, first.Unlock(ctx))
}

// workBesideTheLocks makes more garbage than the cgroup allows. A high GOGC stands for all reasons
// for which Go's own collection comes too late.
func workBesideTheLocks() {
	debug.SetGCPercent(400)
	for range 200 {
		runtime.KeepAlive(bytes.Repeat([]byte{1}, 512<<10))
		time.Sleep(30 * time.Millisecond)
	}
}

func TestLongLocksAreRefusedBeforeTheCgroupKills(t *testing.T) {
	dir := newCgroup(t, 96<<20)
	out, err := child(t, "cgroup", cgroupEnv+"="+dir, "GOMEMLIMIT=off", "GOGC=100").CombinedOutput()
	t.Logf("%s", out)
	if err != nil {
		t.Fatal(err)
	}
}
