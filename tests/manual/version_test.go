package manual

import (
	"regexp"
	"strings"
	"testing"
)

// currentVersion returns the newest version in the changelog.
func currentVersion(t *testing.T) string {
	t.Helper()
	m := regexp.MustCompile(`(?m)^## (v\S+)`).FindStringSubmatch(read(t, "CHANGELOG.md"))
	if m == nil {
		t.Fatal("CHANGELOG.md has no heading with a version")
	}
	return m[1]
}

// Without a version, the go command and pkg.go.dev prefer any release to a release candidate.
func TestInstallCommandsNameTheVersion(t *testing.T) {
	t.Parallel()
	command := regexp.MustCompile("go (get|install|run) [^`\n]*|pkg\\.go\\.dev/[^)\\s]*")
	ours := regexp.MustCompile(regexp.QuoteMeta(module) + `[\w/@.-]*`)
	version, count := currentVersion(t), 0
	for _, page := range files(t, `README\.md$|^docs/[^/]*\.md$`) {
		for _, found := range command.FindAllString(read(t, page), -1) {
			for _, target := range ours.FindAllString(found, -1) {
				count++
				if !strings.HasSuffix(target, "@"+version) {
					t.Errorf("%s names %s; want the version %s", page, target, version)
				}
			}
		}
	}
	if count < 8 {
		t.Errorf("found only %d commands", count)
	}
}
