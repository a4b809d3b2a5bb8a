//go:build long && linux

package cluster_test

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/godistlock/distlock"
)

// Three durable members grant locks, each on its own ext4 image. At a random moment some or all of
// the file systems lose their unsynced data. After the restart every acknowledged grant must exist,
// and fences must still rise. DISTLOCK_POWER_LOSS sets the number of power losses.
func TestLongPowerLoss(t *testing.T) {
	rounds := scale(t, "DISTLOCK_POWER_LOSS", 3)
	skipWithoutLoopDisks(t)
	disks := []*loopDisk{newLoopDisk(t), newLoopDisk(t), newLoopDisk(t)}
	ms := newMembers(t, len(disks), func(i int, c *distlock.Config) {
		c.DataDir, c.Logger = filepath.Join(disks[i].dir, "locks"), slog.New(slog.DiscardHandler)
	})
	var earlier distlock.Fence // the greatest fence of the previous rounds
	total := 0
	for round := range rounds {
		prefix := fmt.Sprintf("%d/", round)
		victims := rand.Perm(len(disks))[:1+round%len(disks)]
		granted := grantDuring(ms.all, prefix, func() {
			time.Sleep(rand.N(100 * time.Millisecond)) // selects the moment
			var cuts sync.WaitGroup
			for _, i := range victims {
				cuts.Go(disks[i].cutPower)
			}
			cuts.Wait()
		})
		if len(granted) == 0 {
			t.Fatalf("no grant in round %d", round)
		}
		for _, i := range victims {
			ms.crash(i)
			disks[i].unmount()
			disks[i].mount()
		}
		ms.joinAll()
		earlier = checkGrants(t, ms.all[victims[0]], granted, earlier)
		total += len(granted)
	}
	t.Logf("%d grants have survived %d power losses", total, rounds)
}

// grantDuring takes detached locks on all members. It calls during after the first grant, and then
// returns the fence of each acknowledged grant. Large values make snapshots frequent.
func grantDuring(all []*distlock.Cluster, prefix string, during func()) map[string]distlock.Fence {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	var mu sync.Mutex // guards granted
	granted, first := map[string]distlock.Fence{}, make(chan struct{})
	var callers sync.WaitGroup
	for caller := range 4 * len(all) {
		callers.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				key := fmt.Sprintf("%s%d-%d", prefix, caller, i)
				l, err := all[caller%len(all)].Lock(ctx, key, distlock.Detached(30*time.Second), distlock.Value(make([]byte, 2048)))
				if err != nil {
					return
				}
				mu.Lock()
				if granted[key] = l.Fence(); len(granted) == 1 {
					close(first)
				}
				mu.Unlock()
			}
		})
	}
	select {
	case <-first:
		during()
	case <-ctx.Done():
	}
	cancel()
	callers.Wait()
	return granted
}

// checkGrants fails unless c has each grant, with a fence above earlier. It returns the greatest
// fence.
func checkGrants(t *testing.T, c *distlock.Cluster, granted map[string]distlock.Fence, earlier distlock.Fence) (greatest distlock.Fence) {
	t.Helper()
	ctx := testContext(t, 30*time.Second)
	var reads sync.WaitGroup
	for key, fence := range granted {
		greatest = max(greatest, fence)
		reads.Go(func() {
			if holders, err := c.Holders(ctx, key); err != nil || len(holders) != 1 || holders[0].Fence != fence || fence <= earlier {
				t.Errorf("%s with fence %d, after fence %d: %d holders, %v", key, fence, earlier, len(holders), err)
			}
		})
	}
	if reads.Wait(); t.Failed() {
		t.FailNow()
	}
	return greatest
}

// skipWithoutLoopDisks skips t unless this process can make and mount ext4 images.
func skipWithoutLoopDisks(t *testing.T) {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("needs root to mount file systems")
	}
	if _, err := exec.LookPath("mkfs.ext4"); err != nil {
		t.Skipf("needs mkfs.ext4: %v", err)
	}
	control, err := os.OpenFile("/dev/loop-control", os.O_RDWR, 0)
	if err != nil {
		t.Skipf("needs loop devices: %v", err)
	}
	control.Close()
}

// loopDisk is an ext4 file system in an image file, mounted at dir.
type loopDisk struct {
	t          *testing.T
	image, dir string
}

func newLoopDisk(t *testing.T) *loopDisk {
	d := &loopDisk{t: t, image: filepath.Join(t.TempDir(), "image"), dir: t.TempDir()}
	d.run("mkfs.ext4", "-q", "-b", "4096", d.image, "512M")
	d.mount()
	t.Cleanup(func() { d.run("umount", "--lazy", d.dir) })
	return d
}

func (d *loopDisk) mount() { d.run("mount", "-o", "loop", d.image, d.dir) }

// unmount fails if the stopped member has left a file open. The exception is the file of a failed
// snapshot, which Raft leaves to the garbage collector.
func (d *loopDisk) unmount() {
	fds, _ := filepath.Glob("/proc/self/fd/*")
	for _, fd := range fds {
		eventually(d.t, testContext(d.t, 10*time.Second), "the snapshot is closed", func() bool {
			file, _ := os.Readlink(fd)
			open := strings.HasPrefix(file, d.dir) && strings.Contains(file, ".tmp/state.bin")
			if open {
				d.t.Log("the power failed during a snapshot")
				runtime.GC()
			}
			return !open
		})
	}
	d.run("umount", d.dir)
}

func (d *loopDisk) run(program string, args ...string) {
	d.t.Helper()
	if out, err := exec.Command(program, args...).CombinedOutput(); err != nil {
		d.t.Fatalf("%s: got %v, want success: %s", program, err, out)
	}
}

// cutPower stops the file system without writing its cache or its journal.
func (d *loopDisk) cutPower() {
	const shutdown, noLogFlush = 0x8004587d, 2 // EXT4_IOC_SHUTDOWN, EXT4_GOING_FLAGS_NOLOGFLUSH
	root, err := os.Open(d.dir)
	if err != nil {
		d.t.Error(err)
		return
	}
	defer root.Close()
	// Without the mount, the call would stop a file system of the host.
	if !d.holds(root) {
		d.t.Errorf("%s is not mounted", d.dir)
		return
	}
	if err := unix.IoctlSetPointerInt(int(root.Fd()), shutdown, noLogFlush); err != nil {
		d.t.Error(err)
	}
}

// holds reports whether f is on the loop device of d's image.
func (d *loopDisk) holds(f *os.File) bool {
	var stat unix.Stat_t
	image, err := filepath.EvalSymlinks(d.image)
	if err != nil || unix.Fstat(int(f.Fd()), &stat) != nil {
		return false
	}
	backing, err := os.ReadFile(fmt.Sprintf("/sys/dev/block/%d:%d/loop/backing_file", unix.Major(stat.Dev), unix.Minor(stat.Dev)))
	return err == nil && string(backing) == image+"\n"
}
