package lint_test

import (
	"io/fs"
	"path"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

// Each row of docs/contributing/hazards.md names a test or a rule of forbidigo, and these exist.
func TestHazardsNameTheirTests(t *testing.T) {
	page, err := fs.ReadFile(repository, "docs/contributing/hazards.md")
	if err != nil {
		t.Fatal(err)
	}
	last := 0 // number of the previous row
	named := regexp.MustCompile("`([^` ]+) ((?:Test|Fuzz)\\w+)`")
	tests := make(map[string]string) // the test files of each directory, in one text
	for line := range strings.SplitSeq(string(page), "\n") {
		if row := regexp.MustCompile(`^\| (\d+) \|`).FindStringSubmatch(line); row != nil {
			number, _ := strconv.Atoi(row[1])
			linted := strings.Contains(line, "forbidigo")
			if linted && !regexp.MustCompile(`hazard `+row[1]+`\b`).MatchString(readText(t, ".golangci.yml")) {
				t.Errorf(".golangci.yml has no rule for hazard %d", number)
			}
			checked := linted || named.MatchString(line)
			if number <= last || !checked {
				t.Errorf("row %d of docs/contributing/hazards.md names no test, or follows row %d", number, last)
			}
			last = number
		}
		for _, m := range named.FindAllStringSubmatch(line, -1) {
			dir, name := m[1], m[2]
			if tests[dir] == "" {
				tests[dir] = testFiles(t, dir)
			}
			if !strings.Contains(tests[dir], "\nfunc "+name+"(") {
				t.Errorf("docs/contributing/hazards.md names %s in %s, and there is none", name, dir)
			}
		}
	}
	if last < 30 {
		t.Errorf("the last row of docs/contributing/hazards.md is %d: rows are missing", last)
	}
}

func testFiles(t *testing.T, dir string) string {
	t.Helper()
	files, err := fs.Glob(repository, path.Join(dir, "*_test.go"))
	if err != nil || len(files) == 0 {
		t.Fatalf("no tests in %s: %v", dir, err)
	}
	var all strings.Builder
	for _, f := range files {
		src, err := fs.ReadFile(repository, f)
		if err != nil {
			t.Fatal(err)
		}
		all.WriteString("\n")
		all.Write(src)
	}
	return strings.ReplaceAll(all.String(), "\r\n", "\n")
}
