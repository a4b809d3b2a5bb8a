package main

import (
	"archive/tar"
	"bytes"
	"compress/bzip2"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/fstest"

	"github.com/godistlock/distlock"
)

// fixtures returns the directories that testdata/generate wrote with a build of v0.0.1.
var fixtures = sync.OnceValue(func() fs.FS {
	files := fstest.MapFS{}
	archive := tar.NewReader(bzip2.NewReader(bytes.NewReader(must(os.ReadFile("testdata/efbe60c.tar.bz2")))))
	for {
		h, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return files
		}
		if must(h, err).Typeflag == tar.TypeReg {
			files[h.Name] = &fstest.MapFile{Data: must(io.ReadAll(archive))}
		}
	}
})

// copyOf copies directories of a fixture, and returns the paths of the copies.
func copyOf(t *testing.T, fixture string, names ...string) (dirs []string) {
	for _, name := range names {
		dir := filepath.Join(t.TempDir(), name)
		check(t, os.CopyFS(dir, must(fs.Sub(fixtures(), fixture+"/"+name))))
		dirs = append(dirs, dir)
	}
	return dirs
}

// grant is what the old release told the caller of Lock.
type grant struct {
	Fence  distlock.Fence
	Handle distlock.Handle
}

func grantsOf(t *testing.T, fixture string) (grants map[string]grant) {
	check(t, json.Unmarshal(must(fs.ReadFile(fixtures(), fixture+"/grants.json")), &grants))
	return grants
}

// command runs the converter and returns its exit status and all that it printed.
func command(out string, dirs ...string) (status int, text string) {
	var printed strings.Builder
	status = run(append([]string{"-out", out}, dirs...), &printed, &printed, func() {})
	return status, printed.String()
}

// converted converts dirs and returns the new directory.
func converted(t *testing.T, dirs ...string) string {
	t.Helper()
	out := filepath.Join(t.TempDir(), "new")
	if status, text := command(out, dirs...); status != 0 {
		t.Fatalf("exit status %d: %s", status, text)
	}
	return out
}

// describe returns the names, modes, times and contents of everything in dirs.
func describe(t *testing.T, dirs ...string) string {
	var all strings.Builder
	for _, dir := range dirs {
		check(t, filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
			if err == nil {
				p, _ := os.ReadFile(path) // fails for a directory
				fmt.Fprintf(&all, "%s %v %v %x\n", path, info.Mode(), info.ModTime(), sha256.Sum256(p))
			}
			return err
		}))
	}
	return all.String()
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}
