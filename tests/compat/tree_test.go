package compat

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
)

const library = "github.com/godistlock/distlock"

// tree is the source of a release, or the working tree.
type tree struct {
	name, dir string
	convert   bool // see releases.txt
}

var (
	working  = &tree{name: "working-tree", dir: must(filepath.Abs("../.."))}
	releases []*tree
)

func TestMain(m *testing.M) {
	if err := readReleases(); err != nil {
		fmt.Fprintln(os.Stderr, "releases.txt:", err)
		os.Exit(1)
	}
	os.Exit(m.Run())
}

func readReleases() error {
	for line := range strings.Lines(read("releases.txt")) {
		words := strings.Fields(line)
		if len(words) == 0 || strings.HasPrefix(words[0], "#") {
			continue
		}
		convert := slices.Equal(words[1:], []string{"convert"})
		if len(words) > 1 && !convert {
			return fmt.Errorf("%q: only the word convert may follow the commit", line)
		}
		dir, err := extract(words[0])
		if err != nil {
			return err
		}
		releases = append(releases, &tree{name: words[0], dir: dir, convert: convert})
	}
	if len(releases) == 0 {
		return errors.New("no release is listed")
	}
	return nil
}

// extract returns a directory with the files of a commit, with the pinned versions. The path
// changes only with those, because it is part of the keys of Go's build cache.
func extract(commit string) (string, error) {
	hash, err := output(working.dir, nil, "git", "rev-parse", "--verify", "--end-of-options", commit+"^{commit}")
	if err != nil {
		return "", fmt.Errorf("%s is not in this clone; a shallow clone needs git fetch --unshallow: %w", commit, err)
	}
	hash = strings.TrimSpace(hash)
	dir := filepath.Join(must(os.UserCacheDir()), "distlock-compat", fmt.Sprintf("%s-%.4x", hash, sha256.Sum256(fmt.Append(nil, pinned))))
	if exists(dir) {
		return dir, nil
	}
	if err := os.MkdirAll(filepath.Dir(dir), 0o755); err != nil {
		return "", err
	}
	partial := must(os.MkdirTemp(filepath.Dir(dir), "partial"))
	defer os.RemoveAll(partial)
	const script = `git archive -o "$2/tar" "$1" && mkdir "$2/files" && tar -x -f "$2/tar" -C "$2/files"`
	if _, err := output(working.dir, nil, "sh", "-c", script, "sh", hash, partial); err != nil {
		return "", err
	}
	if err := pinModules(filepath.Join(partial, "files")); err != nil {
		return "", err
	}
	if err := os.Rename(filepath.Join(partial, "files"), dir); !exists(dir) { // another run may win
		return "", err
	}
	return dir, nil
}

// A condition says whether a check applies to a release. A check gets no subtest for the other
// releases, because CI reads a skip as a check that should have run.
type condition func(*tree) bool

// releasesThat returns the releases that meet the conditions, oldest first.
func releasesThat(t *testing.T, conditions ...condition) []*tree {
	chosen := slices.Clone(releases)
	for _, applies := range conditions {
		chosen = slices.DeleteFunc(chosen, func(release *tree) bool { return !applies(release) })
	}
	if len(chosen) == 0 {
		t.Fatal("no release meets the conditions of this test")
	}
	return chosen
}

// withLatest runs check for the latest release, the only one whose programs and processes must work
// with the working tree.
func withLatest(t *testing.T, check func(t *testing.T, release *tree)) {
	t.Parallel()
	check(t, releases[len(releases)-1])
}

// mixedWithLatest is withLatest for a check whose cluster has processes of both builds.
func mixedWithLatest(t *testing.T, check func(t *testing.T, release *tree)) {
	withLatest(t, func(t *testing.T, release *tree) {
		release.member(t) // a slow build must not run while the processes do
		working.member(t)
		check(t, release)
	})
}

// since is the condition that a release is the given one or a later one.
func since(release string) condition { return func(tr *tree) bool { return tr.isAtLeast(release) } }

// isAtLeast reports whether the tree is the given release, a later one or the working tree. Tests
// identify a feature by the release that introduced it, because its files may be renamed.
func (tr *tree) isAtLeast(release string) bool {
	first := slices.IndexFunc(releases, func(r *tree) bool { return r.name == release })
	if first < 0 {
		panic("releases.txt does not list " + release)
	}
	return tr == working || slices.Contains(releases[first:], tr)
}

func (tr *tree) hasWitness() bool { return tr.isAtLeast("4798e0a") }

// hasJobRecords reports whether the tree has Cluster.Jobs and PauseJob.
func (tr *tree) hasJobRecords() bool { return tr.isAtLeast("4798e0a") }

// hasRetries reports whether the tree has RetryAfter.
func (tr *tree) hasRetries() bool { return tr.isAtLeast("e7b3aaa7") }

// restoresLocks reports whether the tree's detached locks outlast their cluster.
func (tr *tree) restoresLocks() bool { return tr.isAtLeast("f28536ae") }

// writesNotices reports whether the tree writes a notice if the witness record goes missing.
func (tr *tree) writesNotices() bool { return tr.isAtLeast("f28536ae") }

// writesPages reports whether the tree stores long locks in pages.
func (tr *tree) writesPages() bool { return tr.isAtLeast("21427dce") }

// prunes reports whether the tree has SQLGuard.Prune.
func (tr *tree) prunes() bool { return tr.isAtLeast("0dc3aab") }

// dirsWith returns the directories of the files that match pattern, relative to the tree.
func (tr *tree) dirsWith(pattern string) (dirs []string) {
	for _, file := range must(filepath.Glob(filepath.Join(tr.dir, pattern))) {
		dirs = append(dirs, filepath.ToSlash(must(filepath.Rel(tr.dir, filepath.Dir(file)))))
	}
	return slices.Compact(dirs)
}

// adapters returns the directories of the published modules other than the library. Early releases
// also have the module contrib/storetest, which contains only tests.
func (tr *tree) adapters() []string {
	return slices.DeleteFunc(tr.dirsWith("contrib/*/go.mod"), func(dir string) bool { return dir == "contrib/storetest" })
}

// workspace returns the environment in which the go command builds the modules in dirs. They get
// the library of tr, and its adapters unless dirs has others.
func (tr *tree) workspace(t *testing.T, dirs ...string) []string {
	work := fmt.Sprintf("go 1.27.0\nreplace %s => %q\n", library, tr.dir)
	sums := read(tr.dir, "go.sum") // go would ask the checksum database for these
	for _, dir := range dirs {
		work += fmt.Sprintf("use %q\n", dir)
	}
	for _, adapter := range tr.adapters() {
		if !slices.ContainsFunc(dirs, func(dir string) bool { return strings.HasSuffix(filepath.ToSlash(dir), adapter) }) {
			work += fmt.Sprintf("replace %s => %q\n", path.Join(library, adapter), filepath.Join(tr.dir, adapter))
			sums += read(tr.dir, adapter, "go.sum")
		}
	}
	file := filepath.Join(t.TempDir(), "go.work")
	write(t, file, work)
	write(t, file+".sum", sums)
	return []string{"GOWORK=" + file}
}

// command builds the main package in a directory of the tree, and returns the executable.
func (tr *tree) command(t *testing.T, dir string) string {
	t.Helper()
	return tr.build(t, dir, filepath.Join(tr.dir, dir), nil, ".")
}

// member builds programs/member inside the tree's own module, so that the drivers of this module
// raise no version of its dependencies.
func (tr *tree) member(t *testing.T) string {
	t.Helper()
	sources := must(filepath.Glob(must(filepath.Abs("programs/member/*.go"))))
	if !tr.hasRetries() {
		sources = slices.DeleteFunc(sources, func(file string) bool { return filepath.Base(file) == "retry.go" })
	}
	return tr.build(t, "programs/member", tr.dir, nil, sources...)
}

// program builds a directory in programs with the tree's modules and this module's drivers.
func (tr *tree) program(t *testing.T, dir string) string {
	t.Helper()
	return tr.build(t, dir, dir, tr.workspace(t, must(os.Getwd())), ".")
}

var builds sync.Map // func() (string, error), by executable

// build runs go build once for each name. The executables stay in bin, so that the next run links
// only those that have changed.
func (tr *tree) build(t *testing.T, name, dir string, env []string, sources ...string) string {
	t.Helper()
	exe := filepath.Join(working.dir, "bin", "compat", tr.name, name)
	once, _ := builds.LoadOrStore(exe, sync.OnceValues(func() (string, error) {
		return output(dir, env, append([]string{"go", "build", "-buildvcs=false", "-ldflags=-w", "-o", exe}, sources...)...)
	}))
	if _, err := once.(func() (string, error))(); err != nil {
		t.Fatalf("build %s of %s: %v", name, tr.name, err)
	}
	return exe
}

// output runs a command with additional environment variables, and returns its standard output.
func output(dir string, env []string, command ...string) (string, error) {
	var stderr bytes.Buffer
	cmd := exec.Command(command[0], command[1:]...)
	cmd.Dir, cmd.Stderr = dir, &stderr
	cmd.Env = append(cmd.Environ(), env...)
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%s: %w\n%s", filepath.Base(command[0]), err, &stderr)
	}
	return string(out), err
}

func run(t *testing.T, command ...string) string {
	t.Helper()
	out, err := output("", nil, command...)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

func exists(file string) bool {
	_, err := os.Stat(file)
	return err == nil
}

func read(elements ...string) string { return string(must(os.ReadFile(filepath.Join(elements...)))) }

func write(t *testing.T, file, text string) {
	t.Helper()
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
