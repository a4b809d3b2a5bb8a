package lint_test

import (
	"go/ast"
	"regexp"
	"testing"
)

func TestBoundsNameConstantsThatExist(t *testing.T) {
	const page = "docs/contributing/bounds.md"
	declared := map[string]bool{}
	for _, file := range clusterSources(t) {
		for node := range ast.Preorder(file) {
			if spec, ok := node.(*ast.ValueSpec); ok {
				for _, name := range spec.Names {
					declared[file.Name.Name+"."+name.Name] = true
				}
			}
		}
	}
	named := regexp.MustCompile("`([a-z]+\\.\\w+)`").FindAllStringSubmatch(readText(t, page), -1)
	if len(named) == 0 {
		t.Fatalf("%s names no constants", page)
	}
	for _, m := range named {
		if !declared[m[1]] {
			t.Errorf("%s names %s, which does not exist", page, m[1])
		}
	}
}
