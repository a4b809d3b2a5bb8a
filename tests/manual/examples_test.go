package manual

import (
	"path"
	"regexp"
	"strings"
	"testing"
)

// Go lets no other module import an internal package, so a copy of such code would not build.
func TestExamplesToCopyImportNoInternalPackage(t *testing.T) {
	t.Parallel()
	_, section, _ := strings.Cut(read(t, "examples/README.md"), "\n## To copy\n")
	dirs := linkedPaths("examples/README.md", section)
	for i, target := range dirs {
		if path.Ext(target) != "" {
			target = path.Dir(target)
		}
		dirs[i] = regexp.QuoteMeta(target)
	}
	for _, file := range files(t, `^(`+strings.Join(dirs, "|")+`)/.*\.go$`) {
		if strings.HasSuffix(file, "_test.go") || privateDir.MatchString(file) {
			continue
		}
		for _, spec := range parseGo(t, read(t, file)).file.Imports {
			if imported := strings.Trim(spec.Path.Value, `"`); privateDir.MatchString(imported) {
				t.Errorf("%s imports %s, want only public packages in code that is offered for copying", file, imported)
			}
		}
	}
}
