package lint_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"
	"testing"
)

// Bounds of a package, without its tests.
const (
	maxPackageLines = 3000
	maxCycleFiles   = 10 // files that depend on each other in a cycle
)

var largePackages = []string{"raftfsm", "internal/replica/store"}

func TestPackagesStaySmall(t *testing.T) {
	for pkg := range readPackages(t, repository) {
		names, err := fs.Glob(repository, path.Join(pkg, "*.go"))
		if err != nil {
			t.Fatal(err)
		}
		sources, lines := map[string]string{}, 0
		for _, name := range names {
			if !strings.HasSuffix(name, "_test.go") {
				sources[name] = readText(t, name)
				lines += strings.Count(sources[name], "\n")
			}
		}
		if lines > maxPackageLines && !slices.Contains(largePackages, pkg) {
			t.Errorf("%s has %d lines; the limit is %d", pkg, lines, maxPackageLines)
		}
		if cycle := largestCycle(t, sources); len(cycle) > maxCycleFiles {
			t.Errorf("%d files depend on each other; the limit is %d: %v", len(cycle), maxCycleFiles, cycle)
		}
	}
}

func TestFileCyclesAreFound(t *testing.T) {
	got := largestCycle(t, map[string]string{
		"a.go": "package x; type T struct{}; func a() { b() }",
		"b.go": "package x; func b() { T{}.c() }",
		"c.go": "package x; func (T) c() {}",
		"d.go": "package x; func d() { a() }",
	})
	if want := []string{"a.go", "b.go", "c.go"}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// largestCycle returns the largest set of files in which each file depends on all others.
func largestCycle(t *testing.T, sources map[string]string) (largest []string) {
	t.Helper()
	uses := fileDependencies(t, sources)
	for via := range sources { // Warshall's transitive closure
		for from := range sources {
			for to := range sources {
				if uses[dependency{from, via}] && uses[dependency{via, to}] {
					uses[dependency{from, to}] = true
				}
			}
		}
	}
	for a := range sources {
		var cycle []string
		for b := range sources {
			if uses[dependency{a, b}] && uses[dependency{b, a}] {
				cycle = append(cycle, b)
			}
		}
		if len(cycle) > len(largest) {
			largest = cycle
		}
	}
	slices.Sort(largest)
	return largest
}

// dependency says that one file uses a name that another file declares.
type dependency struct{ from, to string }

// fileDependencies checks the types of one package without loading its imports. That is fast, but
// it misses a use that goes through an imported generic type.
func fileDependencies(t *testing.T, sources map[string]string) map[dependency]bool {
	t.Helper()
	set := token.NewFileSet()
	var files []*ast.File
	for _, name := range slices.Sorted(maps.Keys(sources)) {
		file, err := parser.ParseFile(set, name, sources[name], parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, file)
	}
	info := &types.Info{Uses: map[*ast.Ident]types.Object{}}
	pkg, _ := (&types.Config{Error: func(error) {}}).Check("x", set, files, info)
	uses := map[dependency]bool{}
	for name, object := range info.Uses {
		if object.Pkg() == pkg && object.Pos().IsValid() {
			uses[dependency{set.File(name.Pos()).Name(), set.File(object.Pos()).Name()}] = true
		}
	}
	return uses
}
