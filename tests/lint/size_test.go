package lint_test

import (
	"go/ast"
	"strings"
	"testing"
)

// If a program looks a method up by reflection, as each template does, the linker keeps the
// exported methods of all types. That also enlarges the application's own part of the binary.
func TestLinkerMayDropUnusedMethods(t *testing.T) {
	for path, file := range clusterSources(t) {
		ast.Inspect(file, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.ImportSpec:
				if strings.HasSuffix(n.Path.Value, `/template"`) {
					t.Errorf("%s imports %s, which looks methods up by reflection", path, n.Path.Value)
				}
			case *ast.CallExpr:
				if looksUpAnyMethod(n) {
					t.Errorf("%s looks a method up by reflection, without a literal name", path)
				}
			}
			return true
		})
	}
}

// looksUpAnyMethod allows a literal name, because the linker then keeps only methods of that name.
func looksUpAnyMethod(call *ast.CallExpr) bool {
	f, ok := call.Fun.(*ast.SelectorExpr)
	if !ok || len(call.Args) != 1 {
		return false
	}
	_, isLiteral := call.Args[0].(*ast.BasicLit)
	return f.Sel.Name == "Method" || f.Sel.Name == "MethodByName" && !isLiteral
}
