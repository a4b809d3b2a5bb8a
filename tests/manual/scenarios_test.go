package manual

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// withoutScenario has the reasons for which some pages and examples need no scenario.
var withoutScenario = map[string]string{
	"docs/testing.md":                 "it shows tests, which distlocktest runs",
	"examples/internal/demo/locks.go": "it is a show with faults of its own, and no code to copy",

	"examples/recipes/internal/recipetest/paused.go":     "it is a test helper",
	"examples/recipes/internal/recipetest/recipetest.go": "it is a test helper",
}

// lockCall matches the functions and methods that make a piece of code a recipe.
var lockCall = regexp.MustCompile(`^((Try)?Lock(All|Context)?|Do(All)?|Adopt|Run(Singleton|Cron|Shards)|RetryAfter|Watch(Holders)?|NewLocker)$`)

func TestEachShownRecipeRunsInAScenario(t *testing.T) {
	shown := map[string][]string{}
	for _, b := range blocksOf(t, "go", files(t, `\.md$`)...) {
		for _, recipe := range parseGo(t, b.complete()).recipes() {
			if strings.HasPrefix(recipe, "func _()") { // complete has put statements into a function
				recipe = unindented(b.code)
			}
			shown[b.page] = append(shown[b.page], recipe)
		}
		if strings.Contains(b.code, ".Defaults =") && !strings.Contains(read(t, "tests/external/snippets/excerpts_test.go"), b.code) {
			t.Errorf("%s:%d shows Defaults that no test uses", b.page, b.line)
		}
	}
	for _, file := range files(t, `(^examples|/example)/.*\.go$`) {
		if !strings.HasSuffix(file, "_test.go") {
			shown[file] = parseGo(t, read(t, file)).recipes()
		}
	}
	for file := range withoutScenario {
		if len(shown[file]) == 0 {
			t.Errorf("found no recipe in %s, so it needs no exception", file)
		}
		delete(shown, file)
	}
	played := ""
	for _, file := range files(t, `^(examples|contrib|tests/external)/.*scenarios(_long)?_test\.go$`) {
		played += playedCode(t, path.Dir(file))
	}
	for file, recipes := range shown {
		for _, recipe := range recipes {
			if !strings.Contains(played, recipe) {
				t.Errorf("no test with scenario.Run reaches this code of %s:\n%s", file, recipe)
			}
		}
	}
}

// playedCode returns the functions in dir that the tests with a scenario can reach. It follows
// names, and takes all methods of a type with it.
func playedCode(t *testing.T, dir string) (played string) {
	code, uses := map[string]string{}, map[string][]string{}
	var reached []string
	all, err := fs.Glob(repository, dir+"/*.go")
	must(t, err)
	for _, file := range all {
		s := parseGo(t, read(t, file))
		for _, declaration := range s.file.Decls {
			f, ok := declaration.(*ast.FuncDecl)
			if !ok {
				continue
			}
			name := f.Name.Name
			if f.Recv != nil {
				name = namesIn(f.Recv.List[0].Type)[0]
			}
			code[name] += s.textOf(f)
			uses[name] = append(uses[name], namesIn(f)...)
			if strings.HasPrefix(name, "Test") && strings.Contains(code[name], "scenario.Run") {
				reached = append(reached, name)
			}
		}
	}
	for i := 0; i < len(reached); i++ {
		played += code[reached[i]]
		for _, name := range uses[reached[i]] {
			if !slices.Contains(reached, name) {
				reached = append(reached, name)
			}
		}
	}
	return played
}

func namesIn(root ast.Node) (names []string) {
	for node := range ast.Preorder(root) {
		if name, ok := node.(*ast.Ident); ok {
			names = append(names, name.Name)
		}
	}
	return names
}

// goFile is a Go file with its text.
type goFile struct {
	file *ast.File
	text string
}

func parseGo(t *testing.T, text string) goFile {
	file, err := parser.ParseFile(token.NewFileSet(), "", text, parser.SkipObjectResolution)
	must(t, err)
	return goFile{file, text}
}

func (s goFile) textOf(node ast.Node) string {
	return unindented(s.text[node.Pos()-s.file.FileStart : node.End()-s.file.FileStart])
}

func unindented(code string) string { return strings.ReplaceAll(code, "\t", "") }

// recipes returns the innermost function around each lock call.
func (s goFile) recipes() (all []string) {
	ast.PreorderStack(s.file, nil, func(node ast.Node, stack []ast.Node) bool {
		if !isLockCall(node) {
			return true
		}
		for _, outer := range slices.Backward(stack) {
			switch outer.(type) {
			case *ast.FuncDecl, *ast.FuncLit:
				all = append(all, s.textOf(outer))
				return false
			}
		}
		return true
	})
	return all
}

func isLockCall(node ast.Node) bool {
	call, ok := node.(*ast.CallExpr)
	if !ok || len(call.Args) == 0 { // the Lock of a mutex has no argument
		return false
	}
	selector, ok := call.Fun.(*ast.SelectorExpr)
	if !ok || selector.Sel.Name == "Do" && len(call.Args) < 3 { // that of an http.Client has one
		return false
	}
	return lockCall.MatchString(selector.Sel.Name)
}
