package lint_test

import (
	"go/ast"
	"regexp"
	"strings"
	"testing"
)

// Package syscall has constants such as ECONNREFUSED on Windows too, but no call returns them
// there. So a comparison with one compiles, and is never true.
func TestErrorNumbersAreComparedInOnePlace(t *testing.T) {
	const home = "internal/transport/mux/errno.go"
	errno := regexp.MustCompile(`^E[A-Z]+$`)
	atHome := 0
	for path, file := range librarySources(t) {
		if strings.HasSuffix(path, "_unix.go") || strings.HasSuffix(path, "_linux.go") {
			continue
		}
		for node := range ast.Preorder(file) {
			name, ok := node.(*ast.SelectorExpr)
			if !ok || !errno.MatchString(name.Sel.Name) {
				continue
			}
			if pkg, _ := name.X.(*ast.Ident); pkg == nil || pkg.Name != "syscall" {
				continue
			}
			if path == home {
				atHome++
			} else {
				t.Errorf("%s: Windows never returns syscall.%s; use a function of %s", path, name.Sel.Name, home)
			}
		}
	}
	if atHome == 0 {
		t.Errorf("%s has no error number: this test looks in the wrong place", home)
	}
}
