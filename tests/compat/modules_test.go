package compat

import (
	"debug/buildinfo"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/mod/modfile"
	"golang.org/x/mod/module"
)

const raftModule = "github.com/hashicorp/raft"

// pinned has the working tree's versions of the modules that each release gets in place of its own.
// So the tests need no version of Raft that the library does not require. The four change together,
// because each version of raft and memberlist fits only some versions of go-metrics.
var pinned = requirements(working,
	raftModule, "github.com/hashicorp/memberlist", "github.com/hashicorp/go-metrics", "github.com/armon/go-metrics")

// requirements returns those of the modules that the library of tr requires, with their versions.
func requirements(tr *tree, modules ...string) (found []module.Version) {
	for _, r := range must(modfile.Parse("go.mod", []byte(read(tr.dir, "go.mod")), nil)).Require {
		if slices.Contains(modules, r.Mod.Path) {
			found = append(found, r.Mod)
		}
	}
	return found
}

// pinModules makes each module below dir that needs Raft require the pinned versions.
func pinModules(dir string) error {
	return filepath.WalkDir(dir, func(file string, entry fs.DirEntry, err error) error {
		if err != nil || entry.Name() != "go.mod" {
			return err
		}
		return pinModule(file)
	})
}

func pinModule(file string) error {
	mod, err := modfile.Parse(file, []byte(read(file)), nil)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(mod.Require, func(r *modfile.Require) bool { return r.Mod.Path == raftModule }) {
		return nil
	}
	for _, m := range pinned {
		if err := mod.AddRequire(m.Path, m.Version); err != nil {
			return err
		}
	}
	if err := os.WriteFile(file, must(mod.Format()), 0o644); err != nil {
		return err
	}
	sums := filepath.Join(filepath.Dir(file), "go.sum")
	return os.WriteFile(sums, []byte(read(sums)+read(working.dir, "go.sum")), 0o644)
}

func TestReleasesGetThePinnedVersions(t *testing.T) {
	withLatest(t, func(t *testing.T, release *tree) {
		var linked []module.Version
		for _, dep := range must(buildinfo.ReadFile(release.member(t))).Deps {
			linked = append(linked, module.Version{Path: dep.Path, Version: dep.Version})
		}
		// The go command reads the go.mod of each version in the graph, not only of the chosen one.
		dirs, _ := release.adapterPackages()
		graph, err := output(dirs[0], release.workspace(t, dirs...), "go", "mod", "graph")
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range pinned {
			if !slices.Contains(linked, m) {
				t.Errorf("the release is not built with %s, but with %v", m, linked)
			}
		}
		for name := range strings.FieldsSeq(graph) {
			path, version, _ := strings.Cut(name, "@")
			if path == raftModule && !slices.Contains(pinned, module.Version{Path: path, Version: version}) {
				t.Fatalf("the release's adapters need %s", name)
			}
		}
	})
}
