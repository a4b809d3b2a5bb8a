// Package jobrecipes tests the code in docs/jobs.md and docs/locks.md.
package jobrecipes

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

const maxRecipeLines = 15

func TestPageShowsTheCompiledCode(t *testing.T) {
	_, code, found := strings.Cut(read(t, "recipes_test.go"), "equals the functions in docs/jobs.md and docs/locks.md.\n")
	if !found {
		t.Fatal("recipes_test.go lacks the comment before the first recipe")
	}
	pages := read(t, "../../../docs/jobs.md") + read(t, "../../../docs/locks.md")
	for _, match := range regexp.MustCompile("(?s)```go\n((?:func|const) .*?)```").FindAllStringSubmatch(pages, -1) {
		recipe := match[1]
		if n := strings.Count(recipe, "\n"); n > maxRecipeLines {
			t.Errorf("this recipe has %d lines; want at most %d:\n%s", n, maxRecipeLines, recipe)
		}
		if code, found = strings.CutPrefix(code, "\n"+recipe); !found {
			t.Fatalf("this recipe differs from the next one in recipes_test.go:\n%s", recipe)
		}
	}
	if code != "" {
		t.Errorf("the pages lack this code:%s", code)
	}
}

func read(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	wantErr(t, err, nil)
	return strings.ReplaceAll(string(text), "\r\n", "\n") // Git on Windows may write CRLF
}
