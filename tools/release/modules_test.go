package release

import (
	"fmt"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"golang.org/x/mod/modfile"
	"golang.org/x/mod/module"
	"golang.org/x/mod/zip"
)

const (
	library = "github.com/godistlock/distlock"
	// converter is the directory of a published command. It has no API, and "go run" builds it with
	// exactly the version of the library that it requires.
	converter = "cmd/distlock-convert"
)

var (
	root      = must(filepath.Abs("../.."))
	releasing = os.Getenv("DISTLOCK_RELEASE") != "" // set by "make release"
)

func TestPublishedModulesRequireTheNewestVersionWithoutReplace(t *testing.T) {
	for _, dir := range append(published(), converter) {
		mod := must(modfile.Parse(dir, []byte(read(root, dir, "go.mod")), nil))
		if got, want := mod.Module.Mod.Path, path.Join(library, dir); got != want {
			t.Errorf("%s/go.mod names the module %s, want %s", dir, got, want)
		}
		if len(mod.Replace) > 0 {
			t.Errorf("%s/go.mod has a replace directive, which has no effect for users", dir)
		}
		for _, r := range mod.Require {
			if strings.HasPrefix(r.Mod.Path, library) && r.Mod.Version != version() {
				t.Errorf("%s requires %s, but CHANGELOG.md is at %s: run make tidy", dir, r.Mod, version())
			}
		}
	}
}

// program imports a module and takes a lock.
const program = `package main

import (
	"context"

	"github.com/godistlock/distlock"
	_ "github.com/godistlock/distlock/distlocktest"
	_ %q
)

func main() {
	cluster, err := distlock.Join(distlock.Config{Bind: "127.0.0.1:0"})
	if err != nil {
		panic(err)
	}
	defer cluster.Close()
	if _, err := cluster.Lock(context.Background(), "key"); err != nil {
		panic(err)
	}
}
`

func TestGoGetWorksFromAModuleProxy(t *testing.T) {
	proxy := t.TempDir()
	for _, dir := range append(published(), converter) {
		publish(t, proxy, dir)
	}
	downloads := strings.TrimSpace(run(t, root, nil, "go", "env", "GOMODCACHE")) + "/cache/download"
	env := []string{
		"GOPROXY=file://" + proxy + ",file://" + downloads,
		"GOMODCACHE=" + t.TempDir(), // the real cache must never contain an unpublished version
		"GOFLAGS=-modcacherw", "GOSUMDB=off", "GONOPROXY=none", "GOTOOLCHAIN=local",
	}
	for _, dir := range published() {
		name := path.Join(library, dir)
		t.Run(path.Base(name), func(t *testing.T) {
			downloadDependencies(t, dir)
			project := newProject(t, name)
			run(t, project, env, "go", "get", name)
			run(t, project, env, "go", "list", "-deps")
			if releasing { // slow, because the build cache has nothing for the new module cache
				run(t, project, env, "go", "run", ".")
			}
		})
	}
	t.Run(path.Base(converter), func(t *testing.T) {
		downloadDependencies(t, ".") // the converter has no others
		command := []string{"go", "run", path.Join(library, converter) + "@latest", "-h"}
		if !releasing {
			command = slices.Insert(command, 2, "-n") // resolves the imports, but compiles nothing
		}
		run(t, t.TempDir(), env, command...)
	})
}

// downloadDependencies adds the dependencies of the module in dir to the real module cache.
func downloadDependencies(t *testing.T, dir string) {
	name := path.Join(library, dir)
	project := newProject(t, name)
	write(t, read(root, dir, "go.sum"), project, "go.sum")
	run(t, project, nil, "go", "mod", "edit", "-require", name+"@"+version(),
		"-replace", library+"="+root, "-replace", name+"="+filepath.Join(root, dir))
	run(t, project, nil, "go", "list", "-mod=mod", "-deps")
}

func newProject(t *testing.T, imported string) string {
	dir := t.TempDir()
	write(t, "module example.com/user\n\ngo 1.25.0\n", dir, "go.mod")
	write(t, fmt.Sprintf(program, imported), dir, "main.go")
	return dir
}

// publish adds the module in dir to a proxy directory. It omits the files that git ignores.
func publish(t *testing.T, proxy, dir string) {
	source, copied := filepath.Join(root, dir), t.TempDir()
	files := run(t, source, nil, "git", "ls-files", "-z", "--cached", "--others", "--exclude-standard")
	for name := range strings.SplitSeq(files, "\x00") {
		if info, err := os.Lstat(filepath.Join(source, name)); err == nil && info.Mode().IsRegular() {
			write(t, read(source, name), copied, name)
		}
	}
	m := module.Version{Path: path.Join(library, dir), Version: version()}
	var archive strings.Builder
	if err := zip.CreateFromDir(&archive, m, copied); err != nil {
		t.Fatal(err)
	}
	into := filepath.Join(proxy, m.Path, "@v")
	write(t, m.Version+"\n", into, "list")
	write(t, fmt.Sprintf(`{"Version":%q}`, m.Version), into, m.Version+".info")
	write(t, read(source, "go.mod"), into, m.Version+".mod")
	write(t, archive.String(), into, m.Version+".zip")
}

// published returns the directories of the modules that users import, relative to root.
func published() []string {
	dirs := []string{"."}
	for _, file := range must(filepath.Glob(root + "/contrib/*/go.mod")) {
		dirs = append(dirs, "contrib/"+filepath.Base(filepath.Dir(file)))
	}
	return dirs
}

// version returns the newest version in the changelog.
func version() string {
	return regexp.MustCompile(`(?m)^## (v\S+)`).FindStringSubmatch(read(root, "CHANGELOG.md"))[1]
}

// run runs a command with additional environment variables and returns its standard output.
func run(t *testing.T, dir string, env []string, command ...string) string {
	t.Helper()
	var stderr strings.Builder
	cmd := exec.CommandContext(t.Context(), command[0], command[1:]...)
	cmd.Dir, cmd.Stderr = dir, &stderr
	cmd.Env = append(cmd.Environ(), env...)
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, &stderr)
	}
	return string(out)
}

func read(elements ...string) string { return string(must(os.ReadFile(filepath.Join(elements...)))) }

// write creates a file and its directory. A script becomes executable.
func write(t *testing.T, text string, elements ...string) {
	t.Helper()
	file := filepath.Join(elements...)
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		t.Fatal(err)
	}
	mode := os.FileMode(0o644)
	if strings.HasPrefix(text, "#!") {
		mode = 0o755
	}
	if err := os.WriteFile(file, []byte(text), mode); err != nil {
		t.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
