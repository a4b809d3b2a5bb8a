package compat

import (
	"go/types"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/exp/apidiff"
	"golang.org/x/tools/go/packages"
)

func TestAPI(t *testing.T) {
	today := working.api(t)
	withLatest(t, func(t *testing.T, release *tree) {
		for name, pkg := range release.api(t) {
			if today[name] == nil {
				t.Errorf("the package %s is gone", name)
				continue
			}
			for _, change := range apidiff.Changes(pkg, today[name]).Changes {
				if !change.Compatible && !isAnnounced(pkg, change) {
					t.Errorf("%s: %s", pkg.Name(), change.Message)
				}
			}
		}
	})
}

// isAnnounced reports whether change removes a name that the changelog lists under "Action needed".
func isAnnounced(pkg *types.Package, change apidiff.Change) bool {
	name, isRemoval := strings.CutSuffix(change.Message, ": removed")
	_, actions, _ := strings.Cut(read(working.dir, "CHANGELOG.md"), "\n### Action needed\n")
	actions, _, _ = strings.Cut(actions, "\n### ")
	return isRemoval && strings.Contains(actions, "`"+pkg.Name()+"."+name+"`")
}

// Adapters import internal packages of the library, and users can update the library alone. The
// comment of each name that they use says "Frozen".
func TestAdaptersOfTheReleaseCompile(t *testing.T) {
	withLatest(t, func(t *testing.T, release *tree) {
		dirs, patterns := release.adapterPackages()
		if _, err := output(dirs[0], working.workspace(t, dirs...), append([]string{"go", "build"}, patterns...)...); err != nil {
			t.Error(err)
		}
	})
}

// adapterPackages returns the adapters' absolute directories, and patterns for their packages.
func (tr *tree) adapterPackages() (dirs, patterns []string) {
	for _, adapter := range tr.adapters() {
		dirs = append(dirs, filepath.Join(tr.dir, adapter))
		patterns = append(patterns, path.Join(library, adapter, "..."))
	}
	return dirs, patterns
}

// api returns the packages whose API is promised to users, by path.
func (tr *tree) api(t *testing.T) map[string]*types.Package {
	t.Helper()
	dirs, patterns := tr.adapterPackages()
	list, err := output(tr.dir, nil, "go", "list", "-f", `{{if ne .Name "main"}}{{.ImportPath}}{{end}}`, "./...")
	if err != nil {
		t.Fatal(err)
	}
	private := func(name string) bool {
		return strings.Contains(name+"/", "/internal/") || strings.HasPrefix(name, library+"/tests/") || name == library+"/raftfsm"
	}
	patterns = append(patterns, slices.DeleteFunc(strings.Fields(list), private)...)
	api := map[string]*types.Package{}
	for _, pkg := range load(t, dirs[0], tr.workspace(t, dirs...), packages.NeedTypes, patterns...) {
		if !private(pkg.PkgPath) {
			api[pkg.PkgPath] = pkg.Types
		}
	}
	if api[library] == nil || api[library].Scope().Lookup("Join") == nil {
		t.Fatalf("the test does not find Join in %s", tr.name)
	}
	return api
}

func load(t *testing.T, dir string, env []string, mode packages.LoadMode, patterns ...string) []*packages.Package {
	t.Helper()
	config := &packages.Config{Dir: dir, Env: append(os.Environ(), env...), Mode: packages.NeedName | mode}
	pkgs, err := packages.Load(config, patterns...)
	if err != nil {
		t.Fatal(err)
	}
	for _, pkg := range pkgs {
		if len(pkg.Errors) > 0 {
			t.Fatalf("load %s in %s: %v", pkg.PkgPath, dir, pkg.Errors)
		}
	}
	return pkgs
}
