package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/godistlock/distlock/internal/replica/store"
)

const (
	stopAfter   = "DISTLOCK_CONVERT_STOP_AFTER" // makes the test binary a converter that dies
	interrupted = 3                             // its exit status
)

func TestMain(m *testing.M) {
	if steps, err := strconv.Atoi(os.Getenv(stopAfter)); err == nil {
		os.Exit(run(os.Args[1:], io.Discard, os.Stderr, func() {
			if steps--; steps == 0 {
				os.Exit(interrupted)
			}
		}))
	}
	m.Run()
}

func TestInterruptedRunLeavesNothingThatOpensEmpty(t *testing.T) {
	t.Parallel()
	dirs := copyOf(t, "replaced", "a", "b", "client")
	before := describe(t, dirs...)
	steps := 1
	for ; ; steps++ {
		parent := t.TempDir()
		out := filepath.Join(parent, "new")
		cmd := exec.Command(must(os.Executable()), append([]string{"-out", out}, dirs...)...)
		cmd.Env = append(os.Environ(), fmt.Sprint(stopAfter, "=", steps))
		text, err := cmd.CombinedOutput()
		if err == nil {
			break
		} else if cmd.ProcessState.ExitCode() != interrupted {
			t.Fatalf("step %d: %v: %s", steps, err, text)
		}
		for _, dir := range must(filepath.Glob(parent + "/*/[123]")) {
			if lock, err := store.LockDir(dir); err == nil {
				check(t, lock.Release())
				checkComplete(t, dir)
			}
		}
		if _, err := os.Stat(out); err == nil {
			checkComplete(t, out+"/1", out+"/2", out+"/3")
		}
		if status, text := command(out, dirs...); status != 0 {
			t.Fatalf("the run after step %d: %s", steps, text)
		}
		checkComplete(t, out+"/1", out+"/2", out+"/3")
		if left := must(os.ReadDir(parent)); len(left) != 1 {
			t.Errorf("the run after step %d left %v", steps, left)
		}
	}
	if steps < 15 {
		t.Errorf("only %d steps were interrupted", steps)
	}
	if describe(t, dirs...) != before {
		t.Error("the old directories changed")
	}
}

// checkComplete checks that each directory knows the cluster, and that a voter's has the state.
func checkComplete(t *testing.T, dirs ...string) {
	t.Helper()
	for _, dir := range dirs {
		id, _, err := store.LoadIdentity(dir)
		snapshots := must(filepath.Glob(dir + "/snapshots/*[0-9]/state.bin"))
		if err != nil || id.Cluster.IsZero() || id.Name != "client" && (len(snapshots) != 1 || !store.HasLog(dir)) {
			t.Errorf("%s is incomplete: %+v, snapshots %q, error %v", dir, id, snapshots, err)
		}
	}
}

func TestReadOnlyDirectoriesStayUnchanged(t *testing.T) {
	dirs := copyOf(t, "crashed", "a", "b", "client")
	check(t, os.Remove(filepath.Join(dirs[1], "distlock.lock")))
	chmod := func(mode fs.FileMode) {
		for _, dir := range dirs {
			check(t, filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error { return errors.Join(err, os.Chmod(path, mode)) }))
		}
	}
	chmod(0o500)
	defer chmod(0o700)
	before := describe(t, dirs...)
	converted(t, dirs...)
	if after := describe(t, dirs...); after != before {
		t.Errorf("the converter changed\n%sto\n%s", before, after)
	}
}

func TestSecondRunKeepsTheOutput(t *testing.T) {
	dirs := copyOf(t, "replaced", "a", "b", "d")
	out := t.TempDir()
	status, report := command(out, dirs...)
	if status != 0 || !strings.Contains(report, "detached locks: 2, cooldowns: 0") || !strings.Contains(report, `3: voter "d"`) {
		t.Fatalf("exit status %d: %s", status, report)
	}
	before := describe(t, out)
	if status, text := command(out, dirs...); status != 0 || text != report {
		t.Errorf("the same command: exit status %d: %s", status, text)
	}
	if status, text := command(out, dirs[1:]...); status != 1 || !strings.Contains(text, "-out must be a new or empty directory") {
		t.Errorf("other directories: exit status %d: %s", status, text)
	}
	if describe(t, out) != before {
		t.Error("the output changed")
	}
	first, _, err := store.LoadIdentity(out + "/1")
	check(t, err)
	if other, _, _ := store.LoadIdentity(converted(t, dirs...) + "/1"); other.Cluster == first.Cluster {
		t.Error("the directories of two runs belong to one cluster")
	}
}

// checkRefused checks that the converter fails with the text want, and changes nothing.
func checkRefused(t *testing.T, want string, dirs ...string) {
	t.Helper()
	parent := t.TempDir()
	if status, text := command(filepath.Join(parent, "new"), dirs...); status != 1 || !strings.Contains(text, want) {
		t.Errorf("exit status %d: %s\nwant status 1 and %q", status, text, want)
	}
	if left := must(os.ReadDir(parent)); len(left) > 0 {
		t.Errorf("the refused run left %v", left)
	}
}

func TestWrongDirectoriesAreRefused(t *testing.T) {
	dirs := copyOf(t, "replaced", "a", "b", "c", "client")
	a, b, removed, client := dirs[0], dirs[1], dirs[2], dirs[3]
	checkRefused(t, "1 of 3 voters", a)
	checkRefused(t, "1 of 3 voters", a, client)
	checkRefused(t, "1 of 3 voters", removed, a)
	checkRefused(t, "no directory has a log", client)
	checkRefused(t, "the same directory", a, a)
	checkRefused(t, "the same directory", a, copyOf(t, "replaced", "a")[0])
	checkRefused(t, "different clusters", a, b, copyOf(t, "crashed", "client")[0])
	checkRefused(t, "already in the current format", a, b, converted(t, a, b)+"/1")
	checkRefused(t, "identity", a, b, t.TempDir())
	checkRefused(t, "absent", a, b, filepath.Join(a, "absent"))
}

func TestDirectoryInUseIsRefused(t *testing.T) {
	dirs := copyOf(t, "replaced", "a", "b", "client")
	// The library locks the file as v0.0.1 did, but it refuses an old directory.
	running := t.TempDir()
	defer must(store.LockDir(running)).Release()
	lock := filepath.Join(dirs[2], "distlock.lock")
	check(t, errors.Join(os.Remove(lock), os.Link(filepath.Join(running, "distlock.lock"), lock)))
	checkRefused(t, "a running process", dirs...)
}

func TestWrongOutputIsRefused(t *testing.T) {
	dirs := copyOf(t, "crashed", "a", "b")
	file := filepath.Join(t.TempDir(), "file")
	check(t, os.WriteFile(file, nil, 0o600))
	before := describe(t, append(dirs, file)...)
	for out, want := range map[string]string{
		dirs[0]:                    "-out must be a new or empty directory",
		file:                       "-out must be a new or empty directory",
		dirs[1] + "/snapshots/new": "inside the old directory",
		t.TempDir() + "/a/b":       "parent directory",
	} {
		if status, text := command(out, dirs...); status != 1 || !strings.Contains(text, want) {
			t.Errorf("-out %s: exit status %d: %s", out, status, text)
		}
	}
	if describe(t, append(dirs, file)...) != before {
		t.Error("a refused run changed files")
	}
	for _, args := range [][]string{nil, {"-out", "x"}, {dirs[0]}, {"-x"}} {
		if status := run(args, io.Discard, io.Discard, nil); status != 2 {
			t.Errorf("arguments %q: exit status %d, want 2", args, status)
		}
	}
}

func TestDamageIsRefused(t *testing.T) {
	edit := func(change func([]byte) []byte) func(string) error {
		return func(path string) error { return os.WriteFile(path, change(must(os.ReadFile(path))), 0o600) }
	}
	flip := func(at int) func(string) error {
		return edit(func(p []byte) []byte { p[at] ^= 1; return p })
	}
	replace := func(old, with string) func(string) error {
		return edit(func(p []byte) []byte { return bytes.ReplaceAll(p, []byte(old), []byte(with)) })
	}
	halve := edit(func(p []byte) []byte { return p[:len(p)/2] })
	otherLog := edit(func([]byte) []byte { return must(fs.ReadFile(fixtures(), "crashed/c/raft.db")) })
	for name, c := range map[string]struct {
		file   string
		damage func(path string) error
		want   string
	}{
		"identity":          {"identity", flip(20), `"identity" is damaged`},
		"no log":            {"raft.db", os.Remove, "raft.db"},
		"empty log":         {"raft.db", edit(func([]byte) []byte { return nil }), "raft.db is damaged"},
		"truncated log":     {"raft.db", halve, "raft.db is damaged"},
		"meta page":         {"raft.db", flip(4096 + 40), "raft.db is damaged"},
		"entry":             {"raft.db", replace("in the tail", "in the mail"), "raft.db is damaged"},
		"another log":       {"raft.db", otherLog, "belongs to server"},
		"no snapshot":       {"snapshots", os.RemoveAll, "snapshot of the entries before it is missing"},
		"snapshot":          {"snapshots/*/state.bin", flip(100), "is damaged"},
		"no state":          {"snapshots/*/state.bin", os.Remove, "state.bin"},
		"truncated meta":    {"snapshots/*/meta.json", halve, "is damaged"},
		"index in the meta": {"snapshots/*/meta.json", replace(`"Index":`, `"Index":1`), "is damaged"},
	} {
		t.Run(name, func(t *testing.T) {
			dirs := copyOf(t, "crashed", "a", "b")
			check(t, c.damage(must(filepath.Glob(filepath.Join(dirs[1], c.file)))[0]))
			checkRefused(t, c.want, dirs...)
			checkRefused(t, fmt.Sprintf("%q", dirs[1]), dirs...)
		})
	}
}

func TestUnfinishedSnapshotIsIgnored(t *testing.T) {
	dirs := copyOf(t, "crashed", "a", "b")
	check(t, os.Mkdir(dirs[0]+"/snapshots/99-99999-1.tmp", 0o700))
	converted(t, dirs...)
}

func TestOnlyEntriesThatContinueTheSnapshotCount(t *testing.T) {
	snapshot := position{term: 2, index: 5}
	for name, c := range map[string]struct {
		log  []position
		want []uint64
	}{
		"after it":       {[]position{{2, 6}, {3, 7}}, []uint64{6, 7}},
		"across it":      {[]position{{1, 4}, {2, 5}, {2, 6}}, []uint64{6}},
		"before it":      {[]position{{1, 2}, {1, 3}}, nil},
		"contradicts it": {[]position{{1, 4}, {1, 5}, {1, 6}}, nil},
	} {
		var entries []raft.Log
		for _, at := range c.log {
			entries = append(entries, raft.Log{Term: at.term, Index: at.index})
		}
		d := &oldDir{last: snapshot}
		check(t, d.addTail(entries))
		var got []uint64
		for _, l := range d.tail {
			got = append(got, l.Index)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("log %s: the tail is %v, want %v", name, got, c.want)
		}
	}
}
