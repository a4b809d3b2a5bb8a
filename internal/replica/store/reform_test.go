package store

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/godistlock/distlock/internal/wire"
)

func isShopOne(name string) bool { return name == "shop #1" }

func TestReformFileWorksOnce(t *testing.T) {
	for text, want := range map[string][]string{
		"a\nb\n":                   {"a", "b"},
		"a b":                      {"a", "b"},
		`"b", "a",a`:               {"a", "b"},
		"\ufeff# lost\ra # rack\r": {"a"},
		"\n shop #1 \r\nb\n":       {"b", "shop #1"},
	} {
		dir := t.TempDir()
		mustDo(t, os.WriteFile(filepath.Join(dir, reformFile), []byte(text), 0o600))
		if names, err := ConsumeReformFile(dir, isShopOne); err != nil || !slices.Equal(names, want) {
			t.Errorf("%q: got %q, %v, want %q", text, names, err, want)
		}
		if names, err := ConsumeReformFile(dir, isShopOne); names != nil || err != nil {
			t.Errorf("%q: got %q, %v from the second call, want nothing", text, names, err)
		}
	}
}

func TestBadReformFileConfirmsNobody(t *testing.T) {
	for text, want := range map[string]struct {
		err   string
		stays bool
	}{
		"":                               {"names nobody", true},
		"# lost\n , \n":                  {"names nobody", true},
		"\xff\xfea\x00":                  {"UTF-16", false},
		strings.Repeat("x", maxReform+1): {"more than", false},
	} {
		dir := t.TempDir()
		path := filepath.Join(dir, reformFile)
		mustDo(t, os.WriteFile(path, []byte(text), 0o600))
		if names, err := ConsumeReformFile(dir, isShopOne); names != nil || err == nil || !strings.Contains(err.Error(), want.err) {
			t.Errorf("%.20q: got %q, %v, want an error with %q", text, names, err, want.err)
		}
		if exists(path) != want.stays {
			t.Errorf("%.20q: the file exists: got %t, want %t", text, exists(path), want.stays)
		}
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
