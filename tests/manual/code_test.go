package manual

import (
	"errors"
	"fmt"
	"go/ast"
	"go/format"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	_ "github.com/godistlock/distlock" // built before the test, so that its time does not count
)

const module = "github.com/godistlock/distlock"

// knownPackages lists the packages that a block may use without an import.
var knownPackages = []string{
	"context", "crypto/rand", "database/sql", "errors", "fmt", "log", "log/slog", "net/http", "os", "os/signal", "syscall",
	"testing", "testing/synctest", "time",
	module, module + "/distlocktest", module + "/contrib/distlockotel", module + "/contrib/distlockprom",
	module + "/contrib/kubewitness/incluster", "github.com/prometheus/client_golang/prometheus",
}

// ambient declares the parts of the reader's program that statements may use.
const ambient = `
var (
	ctx                context.Context
	cfg                distlock.Config
	cluster            *distlock.Cluster
	lock               *distlock.Lock
	err                error
	db                 *sql.DB
	tx *sql.Tx
	order func(distlock.Locker) http.Handler
	work, sendMail     func(context.Context) error
	report             func(context.Context, time.Time) error
	sell               func(context.Context, *sql.Tx, string) error
)
`

// complete returns a Go file with the code of b. The compiler's errors name the page and its line.
func (b block) complete() string {
	code := fmt.Sprintf("//line %s:%d\n%s", b.page, b.line, b.code)
	parse := func(text string) (*ast.File, error) {
		return parser.ParseFile(token.NewFileSet(), "", text, parser.SkipObjectResolution)
	}
	if _, err := parse(code); err == nil {
		return code
	}
	if _, err := parse("package p\n" + code); err != nil {
		code = "func _() error {\n" + code
		if file, err := parse("package p\n" + code + "}"); err == nil {
			code += useResults(file.Decls[0].(*ast.FuncDecl).Body)
		}
		code += "return nil\n}\n" + ambient
	}
	imports := ""
	uncommented := regexp.MustCompile(`// .*`).ReplaceAllString(code, "")
	for _, known := range knownPackages {
		if regexp.MustCompile(`[^\w.]` + path.Base(known) + `\.[A-Z]`).MatchString(uncommented) {
			imports += fmt.Sprintf("import %q\n", known)
		}
	}
	return "package p\n" + imports + code
}

// useResults returns statements that use the variables of body, which the reader's code would do.
func useResults(body *ast.BlockStmt) (uses string) {
	for _, statement := range body.List {
		if a, ok := statement.(*ast.AssignStmt); ok && a.Tok == token.DEFINE {
			for _, left := range a.Lhs {
				if name, ok := left.(*ast.Ident); ok && name.Name != "_" {
					uses += "_ = " + name.Name + "\n"
				}
			}
		}
	}
	return uses
}

// goBlocks returns the Go blocks of all pages, by the directory of the module that can compile
// them. It omits those that are a part of a recipe.
func goBlocks(t *testing.T) map[string][]block {
	var recipes string
	for _, file := range files(t, `^(tests/external|contrib/internal)/.*/recipes?_test\.go$|^examples/recipes/\w+/[a-z]+\.go$`) {
		recipes += strings.ReplaceAll(read(t, file), "\t", "")
	}
	modules := map[string][]block{}
	for _, b := range blocksOf(t, "go", files(t, `\.md$`)...) {
		if strings.Contains(recipes, strings.ReplaceAll(b.code, "\t", "")) {
			continue
		}
		dir := "."
		if adapter := regexp.MustCompile(`"` + module + `/(contrib/\w+)["/]`).FindStringSubmatch(b.complete()); adapter != nil {
			dir = adapter[1]
		}
		modules[dir] = append(modules[dir], b)
	}
	return modules
}

// compile type-checks each block as a package of the module in dir. That finds the same mistakes as
// the compiler, without starting it for each block.
func compile(t *testing.T, dir string, blocks ...block) error {
	t.Helper()
	positions := token.NewFileSet()
	var parsed []*ast.File
	var imports []string
	for _, b := range blocks {
		file, err := parser.ParseFile(positions, b.page, b.complete(), parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		parsed = append(parsed, file)
		for _, spec := range file.Imports {
			imports = append(imports, strings.Trim(spec.Path.Value, `"`))
		}
	}
	exports, err := exportFiles(t, dir, imports)
	if err != nil {
		return err
	}
	open := func(path string) (io.ReadCloser, error) { return os.Open(exports[path]) }
	checker := types.Config{Importer: importer.ForCompiler(positions, "gc", open)}
	var errs []error
	for _, file := range parsed {
		_, err := checker.Check("block", positions, []*ast.File{file}, nil)
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// exportFiles builds packages in the module in dir, and returns the file that has each one's types.
func exportFiles(t *testing.T, dir string, packages []string) (map[string]string, error) {
	t.Helper()
	args := append([]string{"list", "-export", "-f", "{{.ImportPath}} {{.Export}}"}, packages...)
	var stderr strings.Builder
	command := exec.CommandContext(t.Context(), "go", args...)
	command.Dir, command.Stderr = filepath.Join(root, dir), &stderr
	out, err := command.Output()
	if err != nil {
		return nil, fmt.Errorf("%w\n%s", err, &stderr)
	}
	exports := map[string]string{}
	for line := range strings.Lines(string(out)) {
		path, file, _ := strings.Cut(strings.TrimSpace(line), " ")
		exports[path] = file
	}
	return exports, nil
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestReadmeCompiles(t *testing.T) {
	t.Parallel()
	must(t, compile(t, ".", append(blocksOf(t, "go", "README.md"), firstProgram(t))...))
}

// A newcomer sees a lock call first. It is an excerpt of the program below it, which the tests run.
func TestReadmeBeginsWithALockCall(t *testing.T) {
	blocks := blocksOf(t, "go", "README.md")
	call, program := blocks[0], blocks[1]
	if !strings.Contains(call.code, ".Do(") || !strings.Contains(program.code, call.code) {
		t.Errorf("the first block is\n%swant the lock call of the program in the second", call.code)
	}
}

// firstProgram returns the whole program to which the README sends a newcomer.
func firstProgram(t *testing.T) block {
	t.Helper()
	blocks := blocksOf(t, "go", "docs/getting-started.md")
	if len(blocks) == 0 || !strings.HasPrefix(blocks[0].code, "package main\n") {
		t.Fatal("docs/getting-started.md does not begin with a whole program")
	}
	return blocks[0]
}

func TestGoBlocksAreFormatted(t *testing.T) {
	for _, b := range blocksOf(t, "go", files(t, `\.md$`)...) {
		if formatted, err := format.Source([]byte(b.code)); err != nil || string(formatted) != b.code {
			t.Errorf("%s:%d is not as gofmt writes it (%v):\n%s", b.page, b.line, err, formatted)
		}
	}
}

// The README asks a newcomer to run exactly two commands.
func TestReadmeCommands(t *testing.T) {
	commands := ""
	for _, b := range blocksOf(t, "sh", "README.md") {
		commands += b.code
	}
	if want := "go run ./examples\n" + testCommand; commands != want {
		t.Errorf("the commands are\n%swant\n%s", commands, want)
	}
	if !strings.Contains(read(t, ".ci/run"), "\t"+testCommand) {
		t.Errorf("CI does not run %s", testCommand)
	}
}

const testCommand = "go test ./...\n"

// Measured figures have one source. The README only quotes some of them.
func TestReadmeQuotesThePerformancePage(t *testing.T) {
	_, speed, _ := strings.Cut(read(t, "README.md"), "\n## Speed\n")
	speed, _, _ = strings.Cut(speed, "\n## ")
	numbers := regexp.MustCompile(`\d+([.,]\d+)*`)
	_, sizes, _ := strings.Cut(read(t, "docs/contributing/benchmarks.md"), "\n## Binary size\n")
	sizes, _, _ = strings.Cut(sizes, "\n## ")
	quoted, measured := numbers.FindAllString(speed, -1), numbers.FindAllString(read(t, "docs/performance.md")+sizes, -1)
	if len(quoted) == 0 {
		t.Error("the README has no figures")
	}
	for _, figure := range quoted {
		if !slices.Contains(measured, figure) {
			t.Errorf("the README says %s, and neither docs/performance.md nor the table of binary sizes does", figure)
		}
	}
}
