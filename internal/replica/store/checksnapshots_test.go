package store

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/godistlock/distlock/internal/wire"
)

// installedSnapshot makes the directory of a follower to which the leader has sent a snapshot up to
// entry 20. It holds an older snapshot up to entry 10, the newest, and an empty log.
// installedSnapshot returns the folder of the newest.
func installedSnapshot(t *testing.T, dir string) string {
	t.Helper()
	mustDo(t, SaveIdentity(dir, Identity{Server: wire.NewUUID()}))
	b, err := openDisk(dir)
	mustDo(t, err)
	g := NewFailStop(b, FailStopConfig{Name: dir})
	files, err := FileSnapshots(dir, nil)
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
	return filepath.Join(dir, snapshotsDir, sink.ID())
}

// restart starts Raft on dir as a real member does, and returns the last index that Raft knows.
func restart(t *testing.T, dir string) (last uint64, err error) {
	t.Helper()
	files, err := FileSnapshots(dir, nil)
	mustDo(t, err)
	g := NewFailStop(openTest(t, dir), FailStopConfig{Name: dir})
	defer g.Close()
	err = g.Do(func() error {
		snaps := g.Snapshots(files)
		if err := CheckSnapshots(dir, g, snaps); err != nil {
			return err
		}
		conf := raft.DefaultConfig()
		conf.LocalID, conf.Logger = "a", hclog.NewNullLogger()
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
			return errors.Join(err, os.WriteFile(path, bytes.ToUpper(p), fileMode))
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
				for _, want := range []string{dir, "the snapshot up to entry 20 is missing, damaged", moveAway} {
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

// A snapshot without a record was written by an earlier version, or just before a crash. Once Raft
// has started with that snapshot, a later start must require it.
func TestSnapshotIsRecordedBeforeRaftStartsWithIt(t *testing.T) {
	dir := t.TempDir()
	mustDo(t, SaveIdentity(dir, Identity{Server: wire.NewUUID()}))
	files, err := FileSnapshots(dir, nil)
	mustDo(t, err)
	mustDo(t, openTest(t, dir).Close())
	sink := newSink(t, files, 10, 1) // bypasses the guard, so it is not recorded
	mustDo(t, sink.Close())
	if last, err := restart(t, dir); err != nil || last != 10 {
		t.Fatalf("Raft starts with entry %d as its last: %v", last, err)
	}
	mustDo(t, os.RemoveAll(filepath.Join(dir, snapshotsDir, sink.ID())))
	if last, err := restart(t, dir); err == nil {
		t.Fatalf("Raft starts with entry %d as its last", last)
	}
}

// Raft may finish a snapshot of its own after it has installed a newer one.
func TestRecordedSnapshotIsTheNewest(t *testing.T) {
	g := NewFailStop(Memory(), FailStopConfig{})
	defer g.Close()
	snaps := g.Snapshots(MemorySnapshots())
	own, installed := newSink(t, snaps, 10, 1), newSink(t, snaps, 20, 1)
	mustDo(t, installed.Close())
	mustDo(t, own.Close())
	if index, err := recordedSnapshot(g); err != nil || index != 20 {
		t.Fatalf("recorded %d: %v", index, err)
	}
}

// A snapshot whose record fails is not complete for Raft, which would delete log entries next.
func TestFailedSnapshotRecordPoisons(t *testing.T) {
	g, f, _ := guardFaulty()
	defer g.Close()
	sink := newSink(t, g.Snapshots(MemorySnapshots()), 10, 1)
	f.fail(func(op string) error {
		if op == "Set" {
			return errDisk
		}
		return nil
	})
	if err := sink.Close(); !errors.Is(err, ErrPoisoned) || !errors.Is(err, errDisk) {
		t.Fatal(err)
	}
}
