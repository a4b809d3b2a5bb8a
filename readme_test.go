package distlock_test

import (
	"encoding/json"
	"go/format"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// These lines surround the README's Go block. They declare the application's own functions.
const (
	readmeBefore = `package readme

import (
	"database/sql"
	"log"
	"net/http"

	"github.com/godistlock/distlock"
)

func must[T any](v T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return v
}

func sell(tx *sql.Tx, sku string) error { return nil }

func respond(w http.ResponseWriter, err error) {}

func serve(bind string, peers []string, db *sql.DB) {
`
	readmeAfter = "}\n"
)

func TestReadmeCompiles(t *testing.T) {
	t.Parallel()
	blocks := readmeBlocks(t, "go")
	if len(blocks) != 2 { // package distlocktest runs the second block
		t.Fatalf("%d blocks of Go in README.md; want 2", len(blocks))
	}
	block := blocks[0]
	if n := strings.Count(block, "\n"); n != 10 {
		t.Errorf("the ten lines are %d", n)
	}
	if formatted, err := format.Source([]byte(block)); err != nil || string(formatted) != block {
		t.Errorf("the block is not as gofmt writes it (%v):\n%s", err, formatted)
	}
	for _, call := range []string{"distlock.Join(", ".Lock(", ".Unlock(", ".Tx("} {
		if !strings.Contains(block, call) {
			t.Errorf("the block has no %s", call)
		}
	}
	if out, err := buildBlock(t, block); err != nil {
		t.Errorf("the block does not compile: %v\n%s", err, out)
	}
}

// buildBlock compiles block as a package of this module. It uses an overlay and writes nothing into
// the source tree.
func buildBlock(t *testing.T, block string) (string, error) {
	t.Helper()
	root, err := os.Getwd()
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	source, overlay := filepath.Join(dir, "readme.go"), filepath.Join(dir, "overlay.json")
	if err := os.WriteFile(source, []byte(readmeBefore+block+readmeAfter), 0o600); err != nil {
		t.Fatal(err)
	}
	files, err := json.Marshal(map[string]any{"Replace": map[string]string{filepath.Join(root, "readme_block", "readme.go"): source}})
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(overlay, files, 0o600); err != nil {
		t.Fatal(err)
	}
	out, err := exec.CommandContext(t.Context(), "go", "build", "-overlay", overlay, "./readme_block").CombinedOutput()
	return string(out), err
}

// The README asks a newcomer to run exactly two commands.
func TestReadmeCommands(t *testing.T) {
	var commands []string
	for _, block := range readmeBlocks(t, "sh") {
		commands = append(commands, strings.Split(strings.TrimSpace(block), "\n")...)
	}
	if want := []string{"go run ./examples/demo", "go test ./..."}; !slices.Equal(commands, want) {
		t.Errorf("commands %q; want %q", commands, want)
	}
}

func readmeBlocks(t *testing.T, language string) []string {
	t.Helper()
	var blocks []string
	for _, m := range regexp.MustCompile("(?s)```"+language+"\n(.*?)```").FindAllStringSubmatch(readReadme(t), -1) {
		blocks = append(blocks, m[1])
	}
	return blocks
}

func readReadme(t *testing.T) string {
	t.Helper()
	text, err := os.ReadFile("README.md")
	if err != nil {
		t.Fatal(err)
	}
	return strings.ReplaceAll(string(text), "\r\n", "\n") // Git on Windows may write CRLF
}
