// Package overlay derives a deterministic runtime from the installed Go toolchain, as an overlay
// for "go build -overlay". With it, a seed determines everything inside a testing/synctest bubble.
//
// The _goroot directory holds the files that are added to Go's packages, and edits.go lists the
// places where Go's own code calls them. The library and its dependencies are compiled unchanged.
// The overlay controls each source of nondeterminism:
//
//   - The bubble has its own run queue, from which the seed picks the next goroutine.
//   - Goroutines are never preempted by real time, only by the seed, before a mutex or channel
//     operation.
//   - math/rand, crypto/rand, select and simultaneous timers draw from the seed.
//   - Maps hash with constant keys. Pointers and the channels of a select are ordered by their
//     first use, and not by their addresses.
//   - The garbage collector runs only while the whole bubble is blocked. It never empties a
//     sync.Pool or clears a weak pointer.
//   - A mutex measures waiter starvation in virtual time.
//   - Each run has its own process, so no earlier run has filled a cache.
//   - The members always write debug records, and printing them draws nothing from the seed.
//
// The seed also chooses how often it preempts: never, or on average after 2, 8, 32 or 256
// operations. Half of the preempted goroutines are held back for many steps, so that others get far
// ahead. That finds races between two critical sections of the same mutex. Virtual time stands
// still meanwhile, so both sides of a race must happen at the same instant. Nothing preempts
// between two atomic operations.
//
// To move to a new release of Go, change Release in edits.go and the toolchain in tools/go.mod, and
// adapt the edits and the files in _goroot. Then run:
//
//	go test -tags long ./tests/replay/...
//	go run ./tests/replay sweep -twice -time 10m
//
// The overlay makes crypto/rand predictable. Use it only for test binaries.
package overlay

import (
	"crypto/sha256"
	"embed"
	"encoding/json"
	"errors"
	"fmt"
	"go/version"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

//go:embed all:_goroot
var additions embed.FS

// Toolchain describes an installation of Go, with the names that "go env" uses.
type Toolchain struct {
	GOROOT, GOVERSION, GOMODCACHE string
}

// IsSupported reports whether the overlay applies to this version of Go.
func (t Toolchain) IsSupported() bool {
	release, _, _ := strings.Cut(t.GOVERSION, " ") // experiments follow after a space
	return version.Lang(release) == version.Lang(Release)
}

// Overlay tells the go command how to build with the deterministic runtime.
type Overlay struct {
	// GOROOT is the value that the go command needs for this variable.
	GOROOT string
	// Replace maps the path of a source file to the file with its new content.
	Replace map[string]string
}

// Write stores the overlay for a toolchain below cache. The location depends only on the content.
func Write(toolchain Toolchain, cache string) (Overlay, error) {
	files, err := sources(toolchain)
	if err != nil {
		return Overlay{}, err
	}
	dir := filepath.Join(cache, digest(toolchain.GOROOT, files))
	o := Overlay{GOROOT: toolchain.GOROOT, Replace: map[string]string{}}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return Overlay{}, err
	}
	// The go command refuses to replace files in the module cache. A symbolic link makes such a
	// toolchain usable, because the go command looks only at the paths.
	if isBelow(toolchain.GOROOT, toolchain.GOMODCACHE) {
		o.GOROOT = filepath.Join(dir, "goroot")
		if err := os.Symlink(toolchain.GOROOT, o.GOROOT); err != nil && !errors.Is(err, fs.ErrExist) {
			return Overlay{}, fmt.Errorf("a toolchain in the module cache needs a symbolic link: %w", err)
		}
	}
	for name, content := range files {
		stored := filepath.Join(dir, strings.ReplaceAll(name, "/", "_"))
		if err := writeOnce(stored, content); err != nil {
			return Overlay{}, err
		}
		o.Replace[filepath.Join(o.GOROOT, "src", name)] = stored
	}
	return o, nil
}

// Include adds the replacements of a file in the format of "go build -overlay".
func (o Overlay) Include(file string) error {
	text, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	var other struct{ Replace map[string]string }
	if err := json.Unmarshal(text, &other); err != nil {
		return fmt.Errorf("the overlay %s: %w", file, err)
	}
	if len(other.Replace) == 0 {
		return fmt.Errorf("the overlay %s replaces no file", file)
	}
	maps.Copy(o.Replace, other.Replace)
	return nil
}

// Save writes the file for "go build -overlay".
func (o Overlay) Save(file string) error {
	text, err := json.Marshal(map[string]any{"Replace": o.Replace})
	if err != nil {
		return err
	}
	return os.WriteFile(file, text, 0o644)
}

// sources returns the changed and the added files, by their paths below GOROOT/src.
func sources(toolchain Toolchain) (map[string][]byte, error) {
	if !toolchain.IsSupported() {
		return nil, unknownSource(toolchain, fmt.Errorf("it is not %s", version.Lang(Release)))
	}
	files := map[string][]byte{}
	for pkg, list := range edits {
		changed, err := editPackage(filepath.Join(toolchain.GOROOT, "src", pkg), list)
		if err != nil {
			return nil, unknownSource(toolchain, err)
		}
		for name, content := range changed {
			files[path.Join(pkg, name)] = content
		}
	}
	err := fs.WalkDir(additions, "_goroot", func(name string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			files[strings.TrimPrefix(name, "_goroot/")], err = additions.ReadFile(name)
		}
		return err
	})
	return files, err
}

func unknownSource(toolchain Toolchain, cause error) error {
	return fmt.Errorf("exact replay does not know the source of %s: %w; use a release of %s, or adapt tests/replay/overlay",
		toolchain.GOVERSION, cause, version.Lang(Release))
}

func digest(goroot string, files map[string][]byte) string {
	sum := sha256.New()
	fmt.Fprintln(sum, goroot)
	for _, name := range slices.Sorted(maps.Keys(files)) {
		fmt.Fprintf(sum, "%s %d\n%s", name, len(files[name]), files[name])
	}
	return fmt.Sprintf("%x", sum.Sum(nil)[:8])
}

func isBelow(name, dir string) bool {
	relative, err := filepath.Rel(dir, name)
	return err == nil && filepath.IsLocal(relative)
}

// writeOnce creates a file if it is missing. A concurrent build never sees half of it.
func writeOnce(name string, content []byte) error {
	if _, err := os.Stat(name); err == nil {
		return nil
	}
	partial := fmt.Sprintf("%s.%d", name, os.Getpid())
	if err := os.WriteFile(partial, content, 0o644); err != nil {
		return err
	}
	return os.Rename(partial, name)
}
