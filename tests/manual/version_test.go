package manual

import (
	"regexp"
	"testing"
)

// currentVersion returns the newest version in the changelog's heading or table.
func currentVersion(t *testing.T) string {
	t.Helper()
	m := regexp.MustCompile(`(?m)^(?:##|\|) (v\S+)`).FindStringSubmatch(read(t, "CHANGELOG.md"))
	if m == nil {
		t.Fatal("CHANGELOG.md names no version")
	}
	return m[1]
}

// A command that names a version fails until that version is tagged, and is out of date afterwards.
func TestInstallCommandsNameNoVersion(t *testing.T) {
	t.Parallel()
	pinned := regexp.MustCompile(regexp.QuoteMeta(module) + `[\w/-]*@v\S*`)
	for _, page := range files(t, `README\.md$|^docs/[^/]*\.md$`) {
		for _, found := range pinned.FindAllString(read(t, page), -1) {
			t.Errorf("%s names %s; leave the version out", page, found)
		}
	}
}
