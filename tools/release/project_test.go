package release

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"golang.org/x/tools/go/packages"
)

// program imports further packages and takes a lock.
const program = `package main

import (
	"context"
	"fmt"

	"github.com/godistlock/distlock"
%s)

func main() {
	cluster, err := distlock.Join(distlock.Config{Bind: "127.0.0.1:0", Expect: 1})
	if err != nil {
		panic(err)
	}
	defer cluster.Close()
	if _, err := cluster.Lock(context.Background(), "key"); err != nil {
		panic(err)
	}
	fmt.Println("locked")
}
`

// unoptimized are the flags with which the compiler takes the least time.
const unoptimized = "-N -l -dwarf=false"

// A project is the module of a user, with a program that takes a lock.
type project struct {
	t   *testing.T
	dir string
	env []string
}

func newProject(t *testing.T, env []string, imports ...string) project {
	var lines strings.Builder
	for _, name := range imports {
		fmt.Fprintf(&lines, "\t_ %q\n", name)
	}
	p := project{t, t.TempDir(), slices.Concat(env, []string{"GOWORK=off"})}
	write(t, "module example.com/user\n\ngo 1.27.0\n", p.dir, "go.mod")
	write(t, fmt.Sprintf(program, &lines), p.dir, "main.go")
	return p
}

// goCommand runs the go command in the project, and returns its output.
func (p project) goCommand(args ...string) string {
	p.t.Helper()
	return run(p.t, p.dir, p.env, append([]string{"go"}, args...)...)
}

// takeLock builds the program and runs it.
func (p project) takeLock(buildFlags ...string) {
	p.t.Helper()
	if got := p.goCommand(slices.Concat([]string{"run"}, buildFlags, []string{"."})...); got != "locked" {
		p.t.Errorf("the program has printed %q, want locked", got)
	}
}

// typeErrors checks the types of packages and of all that they import. That takes seconds, but
// compiling client-go takes minutes for each set of versions.
func (p project) typeErrors(patterns ...string) (problems []string) {
	p.t.Helper()
	loaded, err := packages.Load(&packages.Config{
		Context: p.t.Context(),
		Mode:    packages.NeedName | packages.NeedImports | packages.NeedDeps | packages.NeedTypes,
		Dir:     p.dir,
		Env:     slices.Concat(os.Environ(), p.env, []string{"CGO_ENABLED=0"}),
	}, patterns...)
	if err != nil || len(loaded) != len(patterns) {
		p.t.Fatalf("%q have loaded as %v: %v", patterns, loaded, err)
	}
	for pkg := range packages.Postorder(loaded) {
		for _, problem := range pkg.Errors {
			problems = append(problems, problem.Error())
		}
	}
	return problems
}
