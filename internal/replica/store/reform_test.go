package store

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/godistlock/distlock/internal/wire"
)

// The file "reform" works once.
func TestTakeReform(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, reformFile)
	for text, want := range map[string][]string{
		"": nil, "a\nb\n": {"a", "b"}, "\ufeff# lost\ra\r": {"a"}, "\n shop 1 \r\n\n": {"shop 1"}, strings.Repeat("x", maxReform+1): nil,
	} {
		mustDo(t, os.WriteFile(path, []byte(text), 0o600))
		names, ok, err := ConsumeReformFile(dir)
		if tooLong := len(text) > maxReform; ok == tooLong || (err != nil) != tooLong || !slices.Equal(names, want) {
			t.Errorf("%.20q: got %q, %v, %v, want %q, %t and an error only if too long", text, names, ok, err, want, !tooLong)
		}
		if exists(path) {
			if _, ok, _ := ConsumeReformFile(dir); ok {
				t.Errorf("%.20q works twice", text)
			}
		}
	}
	if names, ok, err := ConsumeReformFile(dir); ok || err != nil {
		t.Errorf("no file: %q, %v, %v", names, ok, err)
	}
}

// The copy of a log outlives the log itself.
func TestKeepCopy(t *testing.T) {
	dir := t.TempDir()
	snapshot := filepath.Join(snapshotsDir, "1", "state.bin")
	mustDo(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, snapshot)), dirMode))
	for _, name := range []string{logFile, snapshot} {
		mustDo(t, os.WriteFile(filepath.Join(dir, name), []byte(name), fileMode))
	}
	folder, err := KeepCopy(dir, wire.UUID{1})
	if err != nil {
		t.Fatal(err)
	}
	mustDo(t, Wipe(dir))
	for _, name := range []string{logFile, snapshot} {
		if got, err := os.ReadFile(filepath.Join(folder, name)); string(got) != name {
			t.Errorf("%s: got contents %q, %v, want the file's name", name, got, err)
		}
	}
}

// A process is killed during KeepCopy. The next start completes the copy before the log is wiped.
func TestKeepCopyAfterACrash(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{identityFile, logFile} {
		mustDo(t, os.WriteFile(filepath.Join(dir, name), []byte(name), fileMode))
	}
	folder, err := KeepCopy(dir, wire.UUID{1})
	mustDo(t, err)
	mustDo(t, os.Remove(filepath.Join(folder, logFile))) // the crash came before this link
	if _, err := KeepCopy(dir, wire.UUID{1}); err != nil {
		t.Errorf("the second start keeps no copy: %v", err)
	}
	mustDo(t, Wipe(dir))
	if got, err := os.ReadFile(filepath.Join(folder, logFile)); string(got) != logFile {
		t.Errorf("got contents %q, %v, want %q", got, err, logFile)
	}
}
