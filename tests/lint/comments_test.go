package lint_test

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path"
	"strings"
	"testing"
	"unicode/utf8"
)

// maxColumns bounds each line that has a comment. A tab counts as one column.
const maxColumns = 100

func TestCommentsAreWrapped(t *testing.T) {
	files := 0
	err := fs.WalkDir(repository, ".", func(file string, _ fs.DirEntry, err error) error {
		if err == nil && path.Ext(file) == ".go" {
			files++
			for _, fault := range checkComments(t, file, readText(t, file)) {
				t.Error(fault)
			}
		}
		return err
	})
	if err != nil || files < 100 {
		t.Fatalf("read %d files, error %v", files, err)
	}
}

func TestWideCommentsAreFound(t *testing.T) {
	for source, want := range map[string]int{
		"// " + strings.Repeat("x", maxColumns-2): 1,
		"// " + strings.Repeat("x", maxColumns-3): 0,
	} {
		if got := checkComments(t, "x.go", "package x\n"+source); len(got) != want {
			t.Errorf("%q: got %q, want %d faults", source, got, want)
		}
	}
}

func checkComments(t *testing.T, name, source string) (faults []string) {
	t.Helper()
	set := token.NewFileSet()
	file, err := parser.ParseFile(set, name, source, parser.ParseComments|parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	if ast.IsGenerated(file) {
		return nil
	}
	lines := strings.Split(strings.ReplaceAll(source, "\r", ""), "\n")
	for _, group := range file.Comments {
		first, last := set.Position(group.Pos()).Line, set.Position(group.End()).Line
		for n := first; n <= last; n++ {
			if utf8.RuneCountInString(lines[n-1]) > maxColumns {
				faults = append(faults, fmt.Sprintf("%s:%d: wrap the comment at %d columns", name, n, maxColumns))
			}
		}
	}
	return faults
}
