package release

import (
	"cmp"
	"path"
	"path/filepath"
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
	for _, dir := range append([]string{"."}, dependents...) {
		o.downloadDependencies(t, dir)
	}
	overGit := o.overGit(t)

	t.Run("from git", func(t *testing.T) { installAll(t, overGit, "") })
	t.Run("main from git", func(t *testing.T) { installAll(t, overGit, "@main") })
	t.Run("from a proxy", func(t *testing.T) { installAll(t, o.overProxy(t, packedVersion), "") })
	// In a module's own directory, the go command also compares the library with go.sum.
	t.Run("without the workspace", func(t *testing.T) {
		for _, dir := range dependents {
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
	for _, dir := range commands {
		t.Run(path.Base(dir), func(t *testing.T) {
			bin := t.TempDir()
			target := path.Join(library, dir) + cmp.Or(query, "@latest") // go install needs a query
			newProject(t, append([]string{"GOBIN=" + bin}, env...)).goCommand("install", target)
			run(t, bin, nil, filepath.Join(bin, path.Base(dir)), "-h")
		})
	}
}
