package overlay

import (
	"cmp"
	"fmt"
	"go/ast"
	"go/build"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"slices"
)

// An edit is one change to a package. None adds a line, so stack traces keep Go's line numbers.
type edit interface {
	// splices returns the changes to one declaration, if there are any.
	splices(d declaration) []splice
	// String names the place that the edit needs.
	String() string
}

// splice replaces the text between two positions.
type splice struct {
	from, to token.Pos
	text     string
}

// declaration is a function with its body, or a struct with its fields. The name of a method is
// "Type.Method".
type declaration struct {
	name string
	body ast.Node // begins and ends with a brace
}

// field appends a field to a struct.
type field struct{ structure, definition string }

func (f field) String() string { return "the struct " + f.structure }

func (f field) splices(d declaration) []splice {
	if d.name != f.structure {
		return nil
	}
	at := d.body.End() - 1
	return []splice{{at, at, f.definition + " "}}
}

// prologue inserts a statement at the beginning of a function.
type prologue struct{ function, statement string }

func (p prologue) String() string { return "the function " + p.function }

func (p prologue) splices(d declaration) []splice {
	if d.name != p.function {
		return nil
	}
	at := d.body.Pos() + 1
	return []splice{{at, at, " " + p.statement + ";"}}
}

// redirect makes a function call another one in place of callee.
type redirect struct{ function, callee, replacement string }

func (r redirect) String() string { return "a call of " + r.callee + " in " + r.function }

func (r redirect) splices(d declaration) (found []splice) {
	if d.name != r.function {
		return nil
	}
	for _, call := range d.calls() {
		if name, ok := call.Fun.(*ast.Ident); ok && name.Name == r.callee {
			found = append(found, splice{name.Pos(), name.End(), r.replacement})
		}
	}
	return found
}

// redirectMethod turns each x.method(arguments) of a package into replacement(x, arguments).
type redirectMethod struct{ method, replacement string }

func (r redirectMethod) String() string { return "a call of " + r.method }

func (r redirectMethod) splices(d declaration) (found []splice) {
	for _, call := range d.calls() {
		if selector, ok := call.Fun.(*ast.SelectorExpr); ok && selector.Sel.Name == r.method {
			found = append(found,
				splice{call.Pos(), call.Pos(), r.replacement + "("},
				splice{selector.X.End(), call.Lparen + 1, ", "})
		}
	}
	return found
}

func (d declaration) calls() (calls []*ast.CallExpr) {
	for node := range ast.Preorder(d.body) {
		if call, ok := node.(*ast.CallExpr); ok {
			calls = append(calls, call)
		}
	}
	return calls
}

// editPackage applies edits to the package in dir, and returns the changed files by their names. It
// fails if an edit finds no place.
func editPackage(dir string, edits []edit) (map[string][]byte, error) {
	pkg, err := build.ImportDir(dir, 0)
	if err != nil {
		return nil, err
	}
	changed := map[string][]byte{}
	applied := map[edit]bool{}
	for _, name := range pkg.GoFiles {
		source, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			return nil, err
		}
		file, err := parser.ParseFile(token.NewFileSet(), name, source, parser.SkipObjectResolution)
		if err != nil {
			return nil, err
		}
		var splices []splice
		for _, d := range declarationsOf(file) {
			for _, e := range edits {
				found := e.splices(d)
				splices = append(splices, found...)
				applied[e] = applied[e] || len(found) > 0
			}
		}
		if len(splices) > 0 {
			changed[name] = apply(splices, source, file.FileStart)
		}
	}
	for _, e := range edits {
		if !applied[e] {
			return nil, fmt.Errorf("%s lacks %s", dir, e)
		}
	}
	return changed, nil
}

func declarationsOf(file *ast.File) (found []declaration) {
	ast.Inspect(file, func(node ast.Node) bool {
		switch n := node.(type) {
		case *ast.TypeSpec:
			if s, ok := n.Type.(*ast.StructType); ok {
				found = append(found, declaration{n.Name.Name, s.Fields})
			}
		case *ast.FuncDecl:
			name := n.Name.Name
			if n.Recv != nil {
				name = typeName(n.Recv.List[0].Type) + "." + name
			}
			if n.Body != nil {
				found = append(found, declaration{name, n.Body})
			}
			return false // skips local types
		}
		return true
	})
	return found
}

// typeName returns the first identifier in the type of a receiver.
func typeName(receiver ast.Expr) string {
	for node := range ast.Preorder(receiver) {
		if name, ok := node.(*ast.Ident); ok {
			return name.Name
		}
	}
	return ""
}

// apply returns source with the splices. start is the position of its first byte.
func apply(splices []splice, source []byte, start token.Pos) []byte {
	slices.SortStableFunc(splices, func(a, b splice) int { return cmp.Compare(a.from, b.from) })
	var result []byte
	done := start
	for _, s := range splices {
		result = append(result, source[done-start:s.from-start]...)
		result = append(result, s.text...)
		done = s.to
	}
	return append(result, source[done-start:]...)
}
