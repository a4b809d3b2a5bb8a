package release

import (
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

const (
	// packedVersion is the version of main in the packed proxy. It is higher than any pin.
	packedVersion = "v1.999.0"
	// smallAdapter has no dependencies of its own, so its program compiles quickly.
	smallAdapter = "contrib/redisfence"
)

func TestModulesInstall(t *testing.T) {
	o := newOrigin(t)
	for _, dir := range append([]string{"."}, adapters...) {
		o.downloadDependencies(t, dir)
	}
	overGit := o.overGit(t)

	t.Run("from git", func(t *testing.T) { installAll(t, overGit, "") })
	t.Run("main from git", func(t *testing.T) { installAll(t, overGit, "@main") })
	t.Run("from a proxy", func(t *testing.T) { installAll(t, o.overProxy(t, packedVersion), "") })
	// In a module's own directory, the go command also compares the library with go.sum.
	t.Run("without the workspace", func(t *testing.T) {
		for _, dir := range adapters {
			p := project{t, filepath.Join(o.dir, dir), overGit}
			if problems := p.typeErrors("."); problems != nil {
				t.Errorf("%s does not compile with the library %s. Commit the library, and run make pin:\n%s",
					dir, pin(), strings.Join(problems, "\n"))
			}
		}
	})
}

// installAll installs each published module alone, with a query such as "@main", or with none. Each
// version of the library and each set of dependencies needs a compilation of its own, so only a
// release runs all programs.
func installAll(t *testing.T, env []string, query string) {
	t.Run("library", func(t *testing.T) {
		p := newProject(t, env, library+"/distlocktest")
		p.goCommand("get", library+query)
		p.goCommand("list", "-deps", ".", library+"/cmd/distlock")
		if releasing {
			p.takeLock()
		}
	})
	for _, dir := range adapters {
		t.Run(path.Base(dir), func(t *testing.T) {
			name := path.Join(library, dir)
			p := newProject(t, env, name)
			p.goCommand("get", name+query)
			p.goCommand("list", "-deps") // resolves the imports and the embedded files
			if dir == smallAdapter || releasing {
				p.takeLock()
			}
		})
	}
}

// The upgrade guide and the error for a DataDir of v0.0.1 say how to build a converter that only
// exists in the history.
func TestTheConverterBuildsAsDocumented(t *testing.T) {
	steps := regexp.MustCompile(`(git clone .*)\s+(git .* checkout (\w+))\s+(go .*)\s+(\S+) -out `).
		FindStringSubmatch(read(root, "docs/earlier-versions.md"))
	if steps == nil {
		t.Fatal("got no commands from docs/earlier-versions.md, want those that build the converter")
	}
	clone, checkout, commit, build, converter := steps[1], steps[2], steps[3], steps[4], steps[5]
	source := read(root, "internal/replica/store/legacy.go")
	for _, command := range []string{clone, checkout, build, converter} {
		if !strings.Contains(source, command) {
			t.Errorf("the error does not say %q", command)
		}
	}

	o := newOrigin(t)
	git(t, o.pinned, "checkout", "--detach", commit)
	run(t, filepath.Join(o.pinned, "cmd/distlock-convert"), nil, "go", "mod", "download")
	script := strings.Join([]string{clone, checkout, build, converter + " -h"}, " && ")
	run(t, t.TempDir(), append(o.overGit(t), "GOWORK="), "sh", "-c", script)
}
