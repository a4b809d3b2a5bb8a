package replica

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/replica/store"
	"github.com/godistlock/distlock/internal/sim/virtualtime"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// installedSnapshot makes the directory of a follower to which the leader has sent a snapshot up to
// entry 20. It holds an older snapshot up to entry 10, the newest, and an empty log.
// installedSnapshot returns the folder of the newest.
func installedSnapshot(t *testing.T, dir string) string {
	t.Helper()
	mustDo(t, store.SaveIdentity(dir, store.Identity{Server: wire.NewUUID()}))
	g := newFailStop(openTest(t, dir), failStopConfig{Name: dir})
	files, err := store.FileSnapshots(dir, nil)
	mustDo(t, err)
	snaps := g.Snapshots(files)
	mustDo(t, g.SetUint64(keyCurrentTerm, 1))
	mustDo(t, g.StoreLogs(entries(1, 15, 1)))
	var sink raft.SnapshotSink
	for _, index := range []uint64{10, 20} {
		sink = newSink(t, snaps, index, 1)
		write(t, sink, "entries as numbers")
		mustDo(t, sink.Close())
	}
	mustDo(t, g.DeleteRange(1, 15))
	mustDo(t, g.Close())
	return filepath.Join(dir, "snapshots", sink.ID())
}

// restart starts Raft on dir as a real member does, and returns the last index that Raft knows.
func restart(t *testing.T, dir string) (last uint64, err error) {
	t.Helper()
	files, err := store.FileSnapshots(dir, nil)
	mustDo(t, err)
	g := newFailStop(openTest(t, dir), failStopConfig{Name: dir})
	defer g.Close()
	err = g.Do(func() error {
		snaps := g.Snapshots(files)
		if err := store.CheckSnapshots(dir, g, snaps); err != nil {
			return err
		}
		conf := raft.DefaultConfig()
		conf.LocalID = "a"
		conf.Logger = hclog.NewNullLogger()
		_, trans := raft.NewInmemTransport("a")
		r, err := raft.NewRaft(conf, g.FSM(&listFSM{}), g, g, snaps, trans)
		if err != nil {
			return err
		}
		last = r.LastIndex()
		return r.Shutdown().Error()
	})
	return last, err
}

// Hazard 32. Raft alone would start with the older snapshot, or with nothing.
func TestLostNewestSnapshotIsRefused(t *testing.T) {
	for name, damage := range map[string]func(snapshot string) error{
		"state damaged": func(snapshot string) error {
			path := filepath.Join(snapshot, "state.bin")
			p, err := os.ReadFile(path)
			return errors.Join(err, os.WriteFile(path, bytes.ToUpper(p), 0o600))
		},
		"metadata damaged": func(snapshot string) error { return os.Truncate(filepath.Join(snapshot, "meta.json"), 10) },
		"snapshot removed": os.RemoveAll,
		"folder removed":   func(snapshot string) error { return os.RemoveAll(filepath.Dir(snapshot)) },
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			mustDo(t, damage(installedSnapshot(t, dir)))
			for range 2 { // a refused start changes nothing
				last, err := restart(t, dir)
				if err == nil {
					t.Fatalf("Raft starts with entry %d as its last", last)
				}
				for _, want := range []string{strconv.Quote(dir), "the snapshot up to entry 20 is missing, damaged", "move the directory aside"} {
					if !strings.Contains(err.Error(), want) {
						t.Errorf("%q does not contain %q", err, want)
					}
				}
			}
		})
	}
}

func TestReadableNewestSnapshotStarts(t *testing.T) {
	dir := t.TempDir()
	installedSnapshot(t, dir)
	if last, err := restart(t, dir); err != nil || last != 20 {
		t.Fatalf("Raft starts with entry %d as its last: %v", last, err)
	}
}

// A snapshot without a record was written just before a crash. Once Raft has started with that
// snapshot, a later start must require it.
func TestSnapshotIsRecordedBeforeRaftStartsWithIt(t *testing.T) {
	dir := t.TempDir()
	mustDo(t, store.SaveIdentity(dir, store.Identity{Server: wire.NewUUID()}))
	files, err := store.FileSnapshots(dir, nil)
	mustDo(t, err)
	mustDo(t, openTest(t, dir).Close())
	sink := newSink(t, files, 10, 1) // bypasses the failStop, so it is not recorded
	mustDo(t, sink.Close())
	if last, err := restart(t, dir); err != nil || last != 10 {
		t.Fatalf("Raft starts with entry %d as its last: %v", last, err)
	}
	mustDo(t, os.RemoveAll(filepath.Join(dir, "snapshots", sink.ID())))
	if last, err := restart(t, dir); err == nil {
		t.Fatalf("Raft starts with entry %d as its last", last)
	}
}

func TestFailStopPassesSnapshotsThrough(t *testing.T) {
	g := newFailStop(store.Memory(), failStopConfig{})
	defer g.Close()
	snaps := g.Snapshots(store.MemorySnapshots())
	want := func(text string) {
		t.Helper()
		if got := latest(t, snaps); got != text {
			t.Fatalf("%q, want %q", got, text)
		}
	}
	sink := newSink(t, snaps, 10, 1)
	write(t, sink, "on")
	write(t, sink, "e")
	want("none")
	mustDo(t, sink.Close())
	mustDo(t, sink.Close()) // the state machine and Raft both close it
	want("10 one")
	cancelled := newSink(t, snaps, 15, 1)
	write(t, cancelled, "half")
	mustDo(t, cancelled.Cancel())
	want("10 one")
	if _, _, err := snaps.Open("no such"); err == nil {
		t.Fatal("a missing snapshot was opened")
	}
}

// Raft may finish a snapshot of its own after it has installed a newer one.
func TestRecordedSnapshotIsTheNewest(t *testing.T) {
	g := newFailStop(store.Memory(), failStopConfig{})
	defer g.Close()
	snaps := g.Snapshots(store.MemorySnapshots())
	own, installed := newSink(t, snaps, 10, 1), newSink(t, snaps, 20, 1)
	mustDo(t, installed.Close())
	mustDo(t, own.Close())
	if got := latest(t, snaps); got != "20 " {
		t.Fatalf("the latest snapshot is %q", got)
	}
	if index, err := g.GetUint64([]byte("SnapshotIndex")); err != nil || index != 20 {
		t.Fatalf("recorded %d: %v", index, err)
	}
}

// A snapshot whose record fails is not complete for Raft, which would delete log entries next.
func TestFailedSnapshotRecordPoisons(t *testing.T) {
	g, f, _ := faultyFailStop()
	defer g.Close()
	sink := newSink(t, g.Snapshots(store.MemorySnapshots()), 10, 1)
	f.fail(func(op string) error {
		if op == "Set" {
			return errDisk
		}
		return nil
	})
	if err := sink.Close(); !errors.Is(err, ErrPoisoned) || !errors.Is(err, errDisk) {
		t.Fatalf("got error %v, want both ErrPoisoned and errDisk", err)
	}
}

// hangingSnapshots hang in every write.
type hangingSnapshots struct {
	raft.SnapshotStore
	thaw chan struct{}
}

type hangingSink struct {
	raft.SnapshotSink
	thaw chan struct{}
}

func (h hangingSnapshots) Create(v raft.SnapshotVersion, i, t uint64, c raft.Configuration, ci uint64, tr raft.Transport) (raft.SnapshotSink, error) {
	s, err := h.SnapshotStore.Create(v, i, t, c, ci, tr)
	return hangingSink{s, h.thaw}, err
}

func (h hangingSink) Write(p []byte) (int, error) { <-h.thaw; return h.SnapshotSink.Write(p) }

func TestHangingSnapshotDoesNotHoldUpAShutdown(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		g := newFailStop(store.Memory(), failStopConfig{OnPoison: func(err error) { t.Errorf("got OnPoison(%v), want no call", err) }})
		thaw := make(chan struct{})
		s := g.Snapshots(hangingSnapshots{store.MemorySnapshots(), thaw})
		done := make(chan error)
		go func() {
			sink := newSink(t, s, 1, 1)
			_, err := sink.Write([]byte("x"))
			sink.Cancel()
			done <- err
		}()
		time.Sleep(time.Minute) // a large snapshot may take long
		g.Release()
		if err := <-done; err != ErrReleased {
			t.Fatalf("got error %v, want ErrReleased", err)
		}
		close(thaw)
		mustDo(t, g.Close())
	})
}
