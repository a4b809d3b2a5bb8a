package lint_test

import (
	"fmt"
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"maps"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const btree = "github.com/google/btree."

// The compiler generates the methods of every generic type that a package can reach from the names
// it uses, even through unexported fields and methods (golang/go issue 56718). One new field or
// inlined accessor can therefore add seconds to each of an application's packages.
func TestImportersStaySmall(t *testing.T) {
	// The size varies with the compiler and the platform. A single B-tree adds about 1 MB.
	const maxSize = 2_000_000
	banned := []string{btree, "github.com/hashicorp/", "/internal/node.(*Node)", "/raftfsm.(*"}
	for _, pkg := range []string{module, module + "/distlocktest"} {
		t.Run(path.Base(pkg), func(t *testing.T) {
			file := filepath.Join(t.TempDir(), "user.go")
			if err := os.WriteFile(file, []byte(userOf(t, pkg)), 0o600); err != nil {
				t.Fatal(err)
			}
			object := objectOf(t, file)
			info, err := os.Stat(object)
			if err != nil {
				t.Fatal(err)
			}
			t.Logf("the object has %d bytes", info.Size())
			if info.Size() > maxSize {
				t.Errorf("a package that uses all of %s has %d bytes, want at most %d", pkg, info.Size(), maxSize)
			}
			symbols := goOutput(t, "tool", "nm", object)
			if !strings.Contains(symbols, pkg+".") {
				t.Fatalf("the object has no symbol of %s, so this test looks in the wrong place", pkg)
			}
			for _, name := range banned {
				if strings.Contains(symbols, name) {
					t.Errorf("a package that uses %s refers to %s: a field, a signature or an inlined body leads there; "+
						"put an interface in between, as engine.go does", pkg, name)
				}
			}
		})
	}
}

// raftfsm and memberlist use B-trees. If our other packages could reach them, each would compile
// them again, which slows down every first build.
func TestBTreesAreCompiledOnlyWhereTheyAreUsed(t *testing.T) {
	var found []string
	for line := range strings.Lines(goOutput(t, "list", "-deps", "-export", "-f", "{{.ImportPath}} {{.Export}}", module)) {
		pkg, object, _ := strings.Cut(strings.TrimSpace(line), " ")
		if strings.HasPrefix(pkg, module) && strings.Contains(goOutput(t, "tool", "nm", object), btree) {
			found = append(found, strings.TrimPrefix(pkg, module+"/"))
		}
	}
	slices.Sort(found)
	if want := []string{"internal/gossip", "raftfsm"}; !slices.Equal(found, want) {
		t.Errorf("%v refer to B-trees, want only %v; put an interface in between, as raftfsm/tree.go does", found, want)
	}
}

// userOf returns a package that names each of target's types and calls each function and method.
// The calls matter, because an inlined body can reach types too.
func userOf(t *testing.T, target string) string {
	t.Helper()
	open := func(pkg string) (io.ReadCloser, error) { return os.Open(objectOf(t, pkg)) }
	pkg, err := importer.ForCompiler(token.NewFileSet(), "gc", open).Import(target)
	if err != nil {
		t.Fatal(err)
	}
	imports := make(map[string]bool)
	qualify := func(p *types.Package) string { imports[p.Path()] = true; return p.Name() }
	var body strings.Builder
	call := func(name, receiver string, sig *types.Signature) {
		var params, args []string
		if receiver != "" {
			params, name = []string{"r " + receiver}, "r."+name
		}
		for i := range sig.Params().Len() {
			args = append(args, fmt.Sprint("a", i))
			params = append(params, args[i]+" "+types.TypeString(sig.Params().At(i).Type(), qualify))
		}
		if sig.Variadic() {
			args[len(args)-1] += "..."
		}
		fmt.Fprintf(&body, "func F%d(%s) { %s(%s) }\n", body.Len(), strings.Join(params, ", "), name, strings.Join(args, ", "))
	}
	for _, name := range pkg.Scope().Names() {
		if !token.IsExported(name) {
			continue
		}
		switch obj := pkg.Scope().Lookup(name).(type) {
		case *types.Func:
			call(qualify(pkg)+"."+name, "", obj.Signature())
		case *types.TypeName:
			pointer := types.NewPointer(obj.Type())
			fmt.Fprintf(&body, "var V%s %s\n", name, types.TypeString(pointer, qualify))
			for m := range types.NewMethodSet(pointer).Methods() {
				if m.Obj().Exported() {
					call(m.Obj().Name(), types.TypeString(pointer, qualify), m.Type().(*types.Signature))
				}
			}
		}
	}
	source := "package user\n"
	for _, imported := range slices.Sorted(maps.Keys(imports)) {
		source += fmt.Sprintf("import %q\n", imported)
	}
	return source + body.String()
}

// objectOf compiles pkg, an import path or a file, and returns the path of its object file.
func objectOf(t *testing.T, pkg string) string {
	t.Helper()
	return goOutput(t, "list", "-export", "-f", "{{.Export}}", pkg)
}

func goOutput(t *testing.T, args ...string) string {
	t.Helper()
	var stderr strings.Builder
	cmd := exec.CommandContext(t.Context(), "go", args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("go %s: %v\n%s", strings.Join(args, " "), err, &stderr)
	}
	return strings.TrimSpace(string(out))
}
