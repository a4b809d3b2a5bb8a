package lint_test

import (
	"io/fs"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// docs/contributing/dependencies.md explains exactly the modules that go.mod requires directly.
func TestDependenciesAreExplained(t *testing.T) {
	required := direct(readText(t, "go.mod"))
	if len(required) < 5 {
		t.Fatalf("go.mod requires only %q: this test looks in the wrong place", required)
	}
	if explained := explained(readText(t, "docs/contributing/dependencies.md")); !slices.Equal(required, explained) {
		t.Errorf("go.mod requires\n%s\nand docs/contributing/dependencies.md explains\n%s", strings.Join(required, "\n"), strings.Join(explained, "\n"))
	}
	mod := "module m\n\nrequire example.com/a v1.0.0\nrequire (\n\texample.com/b v1.0.0\n\texample.com/c v1.0.0 // indirect\n)\n"
	if got := direct(mod); !slices.Equal(got, []string{"example.com/a", "example.com/b"}) {
		t.Errorf("directly required are said to be %q", got)
	}
}

// direct returns the direct requirements of a go.mod file, sorted.
func direct(mod string) (all []string) {
	for _, m := range regexp.MustCompile(`(?m)^(?:require |\t)(\S+\.\S+) v\S+$`).FindAllStringSubmatch(mod, -1) {
		all = append(all, m[1])
	}
	slices.Sort(all)
	return all
}

// explained returns the modules whose table row has no empty column, sorted.
func explained(page string) (all []string) {
	for _, m := range regexp.MustCompile("(?m)^\\| `([^`]+)` (?:\\| \\S[^|]*){3}\\|$").FindAllStringSubmatch(page, -1) {
		all = append(all, m[1])
	}
	slices.Sort(all)
	return all
}

func readText(t *testing.T, file string) string {
	t.Helper()
	text, err := fs.ReadFile(repository, file)
	if err != nil {
		t.Fatal(err)
	}
	return strings.ReplaceAll(string(text), "\r\n", "\n") // Git on Windows may write CRLF
}

// These modules break the build or add unwanted code. They must not even be indirect dependencies.
func TestUnwantedModules(t *testing.T) {
	mod, err := fs.ReadFile(repository, "go.mod")
	if err != nil {
		t.Fatal(err)
	}
	sum, err := fs.ReadFile(repository, "go.sum")
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"hashicorp/raft-wal", "hashicorp/raft-boltdb", "coreos/etcd"} {
		if strings.Contains(string(mod), name) {
			t.Errorf("go.mod has %s: see docs/contributing/hazards.md, 21", name)
		}
	}
	if strings.Contains(string(sum), "coreos/etcd ") {
		t.Error("go.sum has coreos/etcd: see docs/contributing/hazards.md, 21")
	}
}
