package compat

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"path"
	"path/filepath"
	"regexp"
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
				switch {
				case change.Compatible && name == library+"/raftfsm" && !addsField(today[name], change.Message):
					// The package is public only because of its path, but each export is a permanent promise.
					// Fields are exempt, because a new format needs them and the changelog allows them.
					t.Errorf("raftfsm: %s; want no new exports, so move it to an internal package", change.Message)
				case change.Compatible, name == library+"/raftfsm" && raisesVersion(change.Message):
				case isAnnounced(change.Message):
				default:
					t.Errorf("%s: %s", pkg.Name(), change.Message)
				}
			}
		}
	})
}

// isAnnounced reports whether a message of apidiff is about a removal that the changelog announces.
var isAnnounced = regexp.MustCompile(`^(\(\*Cluster\)\.(Backup|Restore)|Status\.Strangers|Stranger|Link|\(\*FSM\)\.NeedsLimitsVersion): removed$`).MatchString

var addedMember = regexp.MustCompile(`^(\w+)\.(\w+): added$`)

// addsField reports whether a message of apidiff describes a new field in one of pkg's structs. A
// new method with a value receiver gets the same message, so we look the name up.
func addsField(pkg *types.Package, message string) bool {
	m := addedMember.FindStringSubmatch(message)
	if m == nil {
		return false
	}
	owner := pkg.Scope().Lookup(m[1])
	if owner == nil {
		return false
	}
	member, _, _ := types.LookupFieldOrMethod(owner.Type(), true, pkg, m[2])
	_, isField := member.(*types.Var)
	return isField
}

func TestAPIAcceptsOnlyFieldsAsAdditions(t *testing.T) {
	compile := func(declarations string) *types.Package {
		files := token.NewFileSet()
		file := must(parser.ParseFile(files, "p.go", "package p\n"+declarations, 0))
		return must(new(types.Config).Check("p", files, []*ast.File{file}, nil))
	}
	const old = "type T struct{ A int }\n"
	for declarations, want := range map[string]bool{
		"type T struct{ A, B int }":          true,
		"type T struct{ A int; B func() }":   true,
		old + "func (T) B() {}":              false,
		old + "func (*T) B() {}":             false,
		old + "func B() {}":                  false,
		old + "type B struct{ Field int }\n": false,
	} {
		today := compile(declarations)
		changes := apidiff.Changes(compile(old), today).Changes
		i := slices.IndexFunc(changes, func(c apidiff.Change) bool { return c.Compatible })
		if i < 0 {
			t.Fatalf("%s: got the changes %v, want an addition", declarations, changes)
		}
		if got := addsField(today, changes[i].Message); got != want {
			t.Errorf("%s: addsField(%q) = %t, want %t", declarations, changes[i].Message, got, want)
		}
	}
}

// raisesVersion reports whether a message of apidiff says that the constant Version has grown. It
// is the greatest format that raftfsm reads, so each new format raises it.
func raisesVersion(message string) bool {
	var from, to int
	_, err := fmt.Sscanf(message, "Version: value changed from %d to %d", &from, &to)
	return err == nil && to > from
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

// api returns the packages that users can import, by path.
func (tr *tree) api(t *testing.T) map[string]*types.Package {
	t.Helper()
	dirs, patterns := tr.adapterPackages()
	list, err := output(tr.dir, nil, "go", "list", "-f", `{{if ne .Name "main"}}{{.ImportPath}}{{end}}`, "./...")
	if err != nil {
		t.Fatal(err)
	}
	private := func(name string) bool {
		return strings.Contains(name+"/", "/internal/") || strings.HasPrefix(name, library+"/tests/")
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
