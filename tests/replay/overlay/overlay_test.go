package overlay

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestUnknownVersionsAreRefused(t *testing.T) {
	for _, version := range []string{"go1.26.8", "go1.28.0", "devel +abcdef"} {
		_, err := Write(Toolchain{GOVERSION: version}, t.TempDir())
		if err == nil || !strings.Contains(err.Error(), "does not know the source of "+version+": it is not go1.27") {
			t.Errorf("%s: got error %v, want one that names the unsupported and supported versions", version, err)
		}
	}
}

const original = `package p

type box struct {
	a int
}

func (b *box) open() int {
	return draw(b.kind.Hash(1, 2))
}

func other() int { return draw(0) }
`

func packageWith(t *testing.T, source string) string {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "p.go"), []byte(source), 0o600); err != nil {
		t.Fatal(err)
	}
	return dir
}

func TestEditsChangeOnlyTheirPlaces(t *testing.T) {
	const want = `package p

type box struct {
	a int
b int }

func (b *box) open() int { first();
	return seeded(hash(b.kind, 1, 2))
}

func other() int { return draw(0) }
`
	changed, err := editPackage(packageWith(t, original), []edit{
		field{"box", "b int"}, prologue{"box.open", "first()"}, redirect{"box.open", "draw", "seeded"}, redirectMethod{"Hash", "hash"},
	})
	if got := string(changed["p.go"]); err != nil || got != want {
		t.Errorf("got %v and:\n%s", err, got)
	}
}

func TestAnEditWithoutAPlaceFails(t *testing.T) {
	dir := packageWith(t, original)
	for _, e := range []edit{field{"crate", "b int"}, prologue{"open", "first()"}, redirect{"other", "roll", "seeded"}, redirectMethod{"Sum", "sum"}} {
		if _, err := editPackage(dir, []edit{e}); err == nil || !strings.HasSuffix(err.Error(), "lacks "+e.String()) {
			t.Errorf("%s: got error %v, want one that names the unmatched edit", e, err)
		}
	}
}
