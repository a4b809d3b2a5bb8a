package store

import (
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"testing"

	"github.com/hashicorp/raft"
	"golang.org/x/sys/unix"
)

// fillFile replaces the file of the descriptor fd by /dev/full: every later write and sync fails.
func fillFile(t *testing.T, fd int) {
	t.Helper()
	full, err := os.OpenFile("/dev/full", os.O_RDWR, 0)
	mustDo(t, err)
	defer full.Close()
	mustDo(t, unix.Dup3(int(full.Fd()), fd, unix.O_CLOEXEC))
}

// A full disk must not fill up further with the snapshots that fail on it.
func TestSnapshotOnFullDiskLeavesNoFiles(t *testing.T) {
	dir := t.TempDir()
	s, err := FileSnapshots(dir, nil)
	mustDo(t, err)
	open := openFiles(t)
	sink := newSink(t, s, 10, 1)
	fds, err := os.ReadDir("/proc/self/fd")
	mustDo(t, err)
	for _, fd := range fds {
		if file, _ := os.Readlink("/proc/self/fd/" + fd.Name()); strings.Contains(file, sink.ID()) {
			n, err := strconv.Atoi(fd.Name())
			mustDo(t, err)
			fillFile(t, n)
		}
	}
	if _, err := sink.Write(make([]byte, 1<<20)); !errors.Is(err, unix.ENOSPC) {
		t.Fatalf("got error %v, want ENOSPC", err)
	}
	if err := sink.Cancel(); !errors.Is(err, unix.ENOSPC) {
		t.Errorf("got error %v, want ENOSPC", err)
	}
	if left, err := os.ReadDir(filepath.Join(dir, snapshotsDir)); err != nil || len(left) > 0 {
		t.Errorf("left: %v, %v", left, err)
	}
	for openFiles(t) > open { // Raft leaves the file that it could not write to the garbage collector
		runtime.GC()
	}
}

// Otherwise each failed snapshot would leave files on the disk, up to the size of the whole state.
func TestFailedSnapshotsLeaveNoFiles(t *testing.T) {
	dir := t.TempDir()
	s, err := FileSnapshots(dir, nil)
	mustDo(t, err)
	folders := func(when string, want ...raft.SnapshotSink) {
		t.Helper()
		left, err := os.ReadDir(filepath.Join(dir, snapshotsDir))
		if err != nil || len(left) != len(want) {
			t.Errorf("%s: got files %v, %v, want %d files", when, left, err, len(want))
			return
		}
		for i, sink := range want {
			if left[i].Name() != sink.ID()+unfinished {
				t.Errorf("%s: got files %v, want %q at index %d", when, left, sink.ID()+unfinished, i)
			}
		}
	}

	sink := newSink(t, s, 10, 1)
	write(t, sink, "the state of the world")
	meta := filepath.Join(dir, snapshotsDir, sink.ID()+unfinished, "meta.json")
	mustDo(t, os.Remove(meta))
	mustDo(t, os.Mkdir(meta, dirMode)) // Close can't write it again
	if err := sink.Close(); err == nil {
		t.Error("closed without its metadata")
	}
	folders("after a failed end")

	writing := newSink(t, s, 20, 1)
	for range 3 {
		withoutFiles(t, func() { _, err = s.Create(1, 30, 1, raft.Configuration{}, 1, nil) })
		if !errors.Is(err, unix.EMFILE) {
			t.Error("created without a file descriptor:", err)
		}
	}
	folders("after failed beginnings", writing)

	sink = newSink(t, s, 40, 1)
	withoutFiles(t, func() { err = sink.Close() })
	if !errors.Is(err, unix.EMFILE) {
		t.Error("closed without a file descriptor:", err)
	}
	next := newSink(t, s, 50, 1)
	folders("at the next snapshot", writing, next)
	write(t, next, "all")
	mustDo(t, next.Close())
	mustDo(t, writing.Cancel())
	if got := latest(t, s); got != "50 all" {
		t.Errorf("the latest snapshot is %q", got)
	}
}

// withoutFiles runs f while this process can open no more files.
func withoutFiles(t *testing.T, f func()) {
	t.Helper()
	var limit unix.Rlimit
	mustDo(t, unix.Getrlimit(unix.RLIMIT_NOFILE, &limit))
	mustDo(t, unix.Setrlimit(unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: 3, Max: limit.Max}))
	defer func() { mustDo(t, unix.Setrlimit(unix.RLIMIT_NOFILE, &limit)) }()
	f()
}

func openFiles(t *testing.T) int {
	t.Helper()
	fds, err := os.ReadDir("/proc/self/fd")
	mustDo(t, err)
	return len(fds)
}

// Hazard 12. After the first failed write the store writes nothing more. The earlier data is
// readable after reopening.
func TestFailedWriteIsTheLast(t *testing.T) {
	for name, write := range map[string]func(b *disk) error{
		"append": func(b *disk) error { return b.StoreLogs(entries(701, 900, 3)) },
		"set":    func(b *disk) error { return b.SetUint64(keyCurrentTerm, 9) },
		"delete": func(b *disk) error { return b.DeleteRange(251, 600) },
	} {
		t.Run(name, func(t *testing.T) {
			dir, _ := sample(t)
			before := openFiles(t)
			b := openTest(t, dir)
			fillFile(t, int(b.file.(*syncedFile).Fd()))
			first := write(b)
			if first == nil || !strings.Contains(first.Error(), b.path) {
				t.Fatalf("got error %v, want one that names the log file", first)
			}
			for range 2 {
				if err := write(b); err == nil || !strings.Contains(err.Error(), "after an earlier failure") {
					t.Fatalf("got error %v, want one that refers to the earlier failure", err)
				}
			}
			mustDo(t, b.Close())
			if now := openFiles(t); now != before {
				t.Fatalf("%d files open after Close, %d before", now, before)
			}
			mustDo(t, checkSample(openTest(t, dir)))
		})
	}
}

// An unreadable page makes the read fail and does not crash the process.
func TestUnreadablePages(t *testing.T) {
	for name, size := range map[string]int64{"all": 0, "all but the beginning": 8192} {
		t.Run(name, func(t *testing.T) {
			dir, _ := sample(t)
			before := openFiles(t)
			b := openTest(t, dir)
			mustDo(t, os.Truncate(b.path, size))
			if err := b.GetLog(400, new(raft.Log)); err == nil || !strings.Contains(err.Error(), logFile) {
				t.Fatalf("got error %v, want one that names the log file", err)
			}
			b.Close()
			if now := openFiles(t); now != before {
				t.Fatalf("%d files open, %d before", now, before)
			}
		})
	}
	t.Run("while writing", func(t *testing.T) {
		dir, _ := sample(t)
		before := openFiles(t)
		b := openTest(t, dir)
		mustDo(t, os.Truncate(b.path, 0))
		if err := b.StoreLogs(entries(701, 702, 3)); err == nil {
			t.Fatal("stored")
		}
		b.Close()
		if now := openFiles(t); now != before {
			t.Fatalf("%d files open, %d before", now, before)
		}
	})
}

// Opening and closing leak no file descriptor, even if they fail.
func TestOpenLeavesNothing(t *testing.T) {
	dir, file := sample(t)
	before := openFiles(t)
	for range 10 {
		b, err := openDisk(dir, nil)
		mustDo(t, err)
		mustDo(t, b.Close())
		mustDo(t, os.WriteFile(filepath.Join(dir, logFile), file[:5000], 0o600))
		if _, err := openDisk(dir, nil); err == nil {
			t.Fatal("opened")
		}
		mustDo(t, os.WriteFile(filepath.Join(dir, logFile), file, 0o600))
	}
	if now := openFiles(t); now != before {
		t.Fatalf("%d files open, %d before", now, before)
	}
}

// Only a power loss would show a missing fdatasync. On /dev/full the call fails with EINVAL.
func TestSyncReachesTheKernel(t *testing.T) {
	file := openTest(t, t.TempDir()).file.(*syncedFile)
	fillFile(t, int(file.Fd()))
	file.size = 0 // the size of /dev/full
	if err := file.Sync(); !errors.Is(err, unix.EINVAL) {
		t.Fatalf("got error %v, want EINVAL", err)
	}
}
