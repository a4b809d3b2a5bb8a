package manual

import (
	"go/ast"
	"go/parser"
	"go/token"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const earlierVersions = "docs/earlier-versions.md"

// A new user needs only the present product. Old releases belong in the changelog, the upgrade
// steps and the page for earlier versions.
func TestPagesTellNoHistory(t *testing.T) {
	history := historyPattern(t)
	exempt := regexp.MustCompile(`(CHANGELOG|CONTRIBUTING|upgrading|earlier-versions)\.md$|^(docs/contributing|tests)/`)
	for _, page := range slices.DeleteFunc(files(t, `\.md$`), exempt.MatchString) {
		for _, found := range history.FindAllString(read(t, page), -1) {
			t.Errorf("%s says %q; move that to docs/earlier-versions.md", page, found)
		}
	}
}

// A reader cannot tell which of two hashes is the later release, so pages name versions.
func TestOnlyTheTableOfVersionsNamesCommits(t *testing.T) {
	commits := regexp.MustCompile(`(?m)^[0-9a-f]{7,}`).FindAllString(read(t, "tests/compat/releases.txt"), -1)
	if len(commits) == 0 {
		t.Fatal("tests/compat/releases.txt has no commits")
	}
	// A directory may have the name of a commit.
	hash := regexp.MustCompile(`[^/](` + strings.Join(commits, "|") + `)`)
	row := regexp.MustCompile("(?m)^\\| v\\S+ \\| `(\\w+)` \\|$")
	tables := read(t, "CHANGELOG.md") + read(t, earlierVersions)
	for _, commit := range commits {
		if !strings.Contains(tables, "| `"+commit+"` |") {
			t.Errorf("neither CHANGELOG.md nor %s gives %s a version", earlierVersions, commit)
		}
	}
	for _, page := range files(t, `\.md$`) {
		text := read(t, page)
		if page == "CHANGELOG.md" || page == earlierVersions {
			text = row.ReplaceAllString(text, "")
		}
		if page == earlierVersions { // git needs the commit, because that release has no tag
			text = strings.Replace(text, "git -C distlock checkout f28536ae", "", 1)
		}
		for _, m := range hash.FindAllStringSubmatch(text, -1) {
			t.Errorf("%s names the commit %s; use its version", page, m[1])
		}
	}
}

func TestDocCommentsTellNoHistory(t *testing.T) {
	t.Parallel()
	history, count := historyPattern(t), 0
	for _, file := range publicFiles(t) {
		for _, comment := range publicComments(t, read(t, file)) {
			count++
			for _, found := range history.FindAllString(comment, -1) {
				t.Errorf("a doc comment in %s says %q; move that to docs/earlier-versions.md", file, found)
			}
		}
	}
	if count < 300 {
		t.Errorf("found only %d doc comments", count)
	}
}

// historyPattern matches the name of each earlier release in the tables of versions and in the
// list of the compatibility tests, and phrases that mean an old release.
func historyPattern(t *testing.T) *regexp.Regexp {
	current := currentVersion(t)
	patterns := []string{`(earlier|older|old|previous|former|first)\s+(releases?|builds?)`, `formerly`}
	const version = `(?m)^(?:##|\|) (v\S+)`
	for file, name := range map[string]string{"CHANGELOG.md": version, earlierVersions: version, "tests/compat/releases.txt": `(?m)^(\w\S*)`} {
		for _, m := range regexp.MustCompile(name).FindAllStringSubmatch(read(t, file), -1) {
			if m[1] != current {
				patterns = append(patterns, regexp.QuoteMeta(m[1]))
			}
		}
	}
	return regexp.MustCompile(`(?i)\b(` + strings.Join(patterns, "|") + `)\b`)
}

// publicFiles returns the Go files whose documentation users read.
func publicFiles(t *testing.T) []string {
	private := regexp.MustCompile(`_test\.go$|(^|/)(internal|testdata)/|^(tests|tools|bench)/`)
	return slices.DeleteFunc(files(t, `\.go$`), private.MatchString)
}

// publicComments returns the comments of a file's package and of its exported names.
func publicComments(t *testing.T, source string) (all []string) {
	file, err := parser.ParseFile(token.NewFileSet(), "", source, parser.ParseComments|parser.SkipObjectResolution)
	must(t, err)
	ast.FileExports(file)
	ast.Inspect(file, func(n ast.Node) bool {
		if comment, ok := n.(*ast.CommentGroup); ok {
			all = append(all, comment.Text())
		}
		_, isBody := n.(*ast.BlockStmt)
		return !isBody
	})
	return all
}

func TestHistoryIsFound(t *testing.T) {
	history := historyPattern(t)
	for source, want := range map[string]bool{
		"// Package p reads efbe60c.\npackage p":                     true,
		"package p\n// F differs from v0.1.0.\nfunc F() {}":          true,
		"package p\n// F suits an earlier\n// release.\nfunc F() {}": true,
		"package p\ntype T struct {\nA int // since 4798e0a\n}":      true,
		"package p\n// f reads efbe60c.\nfunc f() {}":                false,
		"package p\nfunc F() {\n// for efbe60c\nvar A int\n}":        false,
		"package p\n// F waits for the release.\nfunc F() {}":        false,
	} {
		if got := slices.ContainsFunc(publicComments(t, source), history.MatchString); got != want {
			t.Errorf("%q mentions an old release: got %v, want %v", source, got, want)
		}
	}
}
