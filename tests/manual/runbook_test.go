package manual

import (
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// Each warning and each error of the library has a heading with numbered steps in the runbook, or a
// row among the messages that need no action. The runbook has no message that the library lacks.
func TestRunbookHasEachMessage(t *testing.T) {
	t.Parallel()
	listed := runbookPhrases(t)
	logged, warnings := map[string]bool{}, 0
	for _, pkg := range libraryPackages(t) {
		for _, m := range pkg.messages() {
			logged[m.phrase] = true
			switch {
			case !m.warns:
			case strings.Trim(m.phrase, unknown) == "":
				t.Errorf("%s: begin this message with a constant phrase, so that users can look it up", m.at)
			case !listed[m.phrase]:
				t.Errorf("%s: docs/runbook.md has no heading `%s`", m.at, m.phrase)
			default:
				warnings++
			}
		}
	}
	if warnings < 50 {
		t.Errorf("found only %d warnings in the library", warnings)
	}
	for phrase := range listed {
		if !logged[phrase] {
			t.Errorf("docs/runbook.md has `%s`, which the library does not log", phrase)
		}
	}
}

func runbookPhrases(t *testing.T) map[string]bool {
	steps, table, found := strings.Cut(read(t, "docs/runbook.md"), "\n## Messages that need no action\n")
	if !found {
		t.Fatal("the runbook lacks the messages that need no action")
	}
	var titles []string
	for _, section := range strings.Split(steps, "\n\n#") {
		found := regexp.MustCompile("(?m)^##+ `.*`$").FindAllString(section, -1)
		if len(found) > 0 && !strings.Contains(section, "\n1. ") {
			t.Errorf("%s has no numbered steps", found[0])
		}
		titles = append(titles, found...)
	}
	titles = append(titles, regexp.MustCompile("(?m)^\\| `[^|]*").FindAllString(table, -1)...)
	phrases := map[string]bool{}
	for _, m := range regexp.MustCompile("`([^`]+)`").FindAllStringSubmatch(strings.Join(titles, ""), -1) {
		phrases[m[1]] = true
	}
	return phrases
}

// source is one package, without its tests.
type source struct {
	set   *token.FileSet
	files []*ast.File

	advice *source // the package that has the sentences of bootstrap
}

func (s *source) add(t *testing.T, name, text string) {
	file, err := parser.ParseFile(s.set, name, text, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	s.files = append(s.files, file)
}

// libraryPackages returns the packages that run in a user's service.
func libraryPackages(t *testing.T) []*source {
	other := regexp.MustCompile(`_test\.go$|^internal/sim/|/example/`)
	packages := map[string]*source{}
	for _, file := range files(t, `^((internal|contrib|raftfsm)/.*|[^/]*)\.go$`) {
		if other.MatchString(file) {
			continue
		}
		dir := path.Dir(file)
		if packages[dir] == nil {
			packages[dir] = &source{set: token.NewFileSet()}
		}
		packages[dir].add(t, file, read(t, file))
	}
	for _, pkg := range packages {
		pkg.advice = packages["internal/bootstrap/advice"]
	}
	return slices.Collect(maps.Values(packages))
}

// message is a log message. Its phrase is its text up to the first colon, semicolon or comma.
type message struct {
	at     token.Position
	phrase string
	warns  bool
}

// unknown stands for a part of a message that is not constant.
const unknown = "…"

var (
	phraseEnd = regexp.MustCompile(`[:;,] `)
	verb      = regexp.MustCompile(`%[a-z]`)
)

func (s *source) messages() (all []message) {
	s.functions(func(fn *ast.FuncDecl) {
		ast.Inspect(fn, func(n ast.Node) bool {
			texts, warns := s.logged(fn, n)
			for _, text := range texts {
				all = append(all, message{s.set.Position(n.Pos()), phraseEnd.Split(text, 2)[0], warns})
			}
			return true
		})
	})
	return all
}

// logged returns the texts that n may log, and whether their level may be above Info.
func (s *source) logged(fn *ast.FuncDecl, n ast.Node) (texts []string, warns bool) {
	var values []ast.Expr
	switch n := n.(type) {
	case *ast.AssignStmt:
		values = n.Rhs
	case *ast.CompositeLit:
		if text, warn := fieldOf(n, "Text"), fieldOf(n, "Warn"); nameOf(n.Type) == "Log" && warn != nil {
			return s.texts(fn, text), true
		}
	case *ast.CallExpr:
		values = n.Args
		switch name := nameOf(n.Fun); {
		case len(values) == 0, qualifier(n.Fun) == "http", qualifier(n.Fun) == "status":
			return nil, false // Error of an error, of net/http or of gRPC
		case name == "Warn" && qualifier(values[0]) == "a" && nameOf(values[0]) == "Text":
			return nil, false // the driver logs the texts of protocol.Log for the pure bootstrap protocol
		case name == "Info", name == "Warn", name == "Error":
			return s.texts(fn, values[0]), name != "Info"
		case name == "WarnContext", name == "ErrorContext":
			return s.texts(fn, values[1]), true
		case (name == "Log" || name == "LogAttrs") && len(values) > 2:
			return s.texts(fn, values[2]), true
		}
	}
	for i, value := range values { // a record that is made without a Logger
		if level := nameOf(value); (level == "LevelWarn" || level == "LevelError") && i+1 < len(values) {
			return s.texts(fn, values[i+1]), true
		}
	}
	return nil, false
}

// texts returns how the string e may begin, where e is a part of fn.
func (s *source) texts(fn *ast.FuncDecl, e ast.Expr) (all []string) {
	switch e := e.(type) {
	case *ast.BasicLit:
		text, _ := strconv.Unquote(e.Value)
		return []string{text}
	case *ast.BinaryExpr:
		for _, left := range s.texts(fn, e.X) {
			if phraseEnd.MatchString(left) {
				all = append(all, left)
				continue
			}
			for _, right := range s.texts(fn, e.Y) {
				all = append(all, left+right)
			}
		}
	case *ast.Ident:
		for _, value := range s.values(fn, e) {
			all = append(all, s.texts(fn, value)...)
		}
	case *ast.CallExpr:
		if nameOf(e.Fun) == "Sprintf" {
			return s.formatted(fn, e.Args)
		}
		if qualifier(e.Fun) == "advice" {
			s = s.advice
		}
		all = s.results(nameOf(e.Fun))
	}
	if len(all) == 0 {
		return []string{unknown}
	}
	return all
}

func (s *source) formatted(fn *ast.FuncDecl, args []ast.Expr) (all []string) {
	for _, format := range s.texts(fn, args[0]) {
		if format == "%s" {
			all = append(all, s.texts(fn, args[1])...)
		} else {
			all = append(all, verb.ReplaceAllString(format, unknown))
		}
	}
	return all
}

// values returns what fn assigns to a variable before its use, or else the package's constant.
func (s *source) values(fn *ast.FuncDecl, use *ast.Ident) (all []ast.Expr) {
	ast.Inspect(fn, func(n ast.Node) bool {
		if a, ok := n.(*ast.AssignStmt); ok && a.Tok != token.ADD_ASSIGN && len(a.Lhs) == len(a.Rhs) && a.End() < use.Pos() {
			for i, left := range a.Lhs {
				if id, ok := left.(*ast.Ident); ok && id.Name == use.Name {
					all = append(all, a.Rhs[i])
				}
			}
		}
		return true
	})
	if len(all) > 0 {
		return all
	}
	for _, file := range s.files {
		ast.Inspect(file, func(n ast.Node) bool {
			if v, ok := n.(*ast.ValueSpec); ok && len(v.Values) == 1 && v.Names[0].Name == use.Name {
				all = append(all, v.Values[0])
			}
			_, isFunction := n.(*ast.FuncDecl)
			return !isFunction
		})
	}
	return all
}

// results returns how the result of the package's functions with that name may begin.
func (s *source) results(name string) (all []string) {
	s.functions(func(fn *ast.FuncDecl) {
		if fn.Name.Name != name {
			return
		}
		ast.Inspect(fn, func(n ast.Node) bool {
			if r, ok := n.(*ast.ReturnStmt); ok && len(r.Results) == 1 {
				all = append(all, s.texts(fn, r.Results[0])...)
			}
			return true
		})
	})
	return all
}

func (s *source) functions(visit func(*ast.FuncDecl)) {
	for _, file := range s.files {
		for _, decl := range file.Decls {
			if fn, ok := decl.(*ast.FuncDecl); ok {
				visit(fn)
			}
		}
	}
}

// fieldOf returns the value that literal gives the field name, or nil.
func fieldOf(literal *ast.CompositeLit, name string) ast.Expr {
	for _, element := range literal.Elts {
		if pair, ok := element.(*ast.KeyValueExpr); ok && nameOf(pair.Key) == name {
			return pair.Value
		}
	}
	return nil
}

// nameOf returns the b of a.b or of b, or "".
func nameOf(e ast.Expr) string {
	if s, ok := e.(*ast.SelectorExpr); ok {
		return s.Sel.Name
	}
	if id, ok := e.(*ast.Ident); ok {
		return id.Name
	}
	return ""
}

// qualifier returns the a of a.b, or "".
func qualifier(e ast.Expr) string {
	if s, ok := e.(*ast.SelectorExpr); ok {
		return nameOf(s.X)
	}
	return ""
}

func TestMessagesAreFound(t *testing.T) {
	for code, want := range map[string]string{
		`log.Warn("a b: c", "key", 1)`:                                        "a b",
		`x.log.Error(constant + text)`:                                        "fixed",
		`log.WarnContext(ctx, fmt.Sprintf("%d x", 1))`:                        "… x",
		`text := "a"; text = "b; c"; log.Warn(text)`:                          "a|b",
		`log.Log(ctx, level, x.made())`:                                       "made",
		`r.Level, r.Message = slog.LevelWarn, "r: "+m`:                        "r",
		`log.Warn(text)`:                                                      "…",
		`log.Info("a"); log.Debug("b"); err.Error(); http.Error(w, "c", 400)`: "",
	} {
		s := source{set: token.NewFileSet()}
		s.add(t, "x.go", `package x; const constant = "fixed: "; func made() string { return "made, so" }; func f(text string) {`+code+"}")
		var got []string
		for _, m := range s.messages() {
			if m.warns {
				got = append(got, m.phrase)
			}
		}
		if strings.Join(got, "|") != want {
			t.Errorf("%s: got %q, want %q", code, got, want)
		}
	}
}
