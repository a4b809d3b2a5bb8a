package release

import (
	"regexp"
	"testing"
)

// The script runs in a small repository with a fake CI.
func TestReleasePrintsTagsOnlyIfAllChecksPass(t *testing.T) {
	for name, c := range map[string]struct{ before, version, want string }{
		"ready":            {"", "v0.2.0", `:\ngit tag v0.2.0 .*\ngit tag contrib/a/v0.2.0 .*\ngit tag cmd/b/v0.2.0 .*\n$`},
		"no version":       {"", "", `CHANGELOG.md is v0.2.0\nfailed\n$`},
		"old version":      {"", "v0.1.0", `CHANGELOG.md is v0.2.0\nfailed\n$`},
		"untracked file":   {"touch new", "v0.2.0", `new\nfailed\n$`},
		"tag exists":       {"git tag contrib/a/v0.2.0", "v0.2.0", `exists.*\nfailed\n$`},
		"CI fails":         {"echo false >>.ci/run; git commit -am x", "v0.2.0", `CI fails\nfailed\n$`},
		"CI writes a file": {"echo touch new >>.ci/run; git commit -am x", "v0.2.0", `new\nfailed\n$`},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			shell := func(script string) string {
				return run(t, dir, []string{"GIT_CONFIG_GLOBAL=/dev/null"}, "sh", "-ec", script)
			}
			write(t, read(root, ".ci/release"), dir, ".ci/release")
			write(t, "#!/bin/sh\ntest $DISTLOCK_RELEASE\n", dir, ".ci/run")
			write(t, "## v0.2.0\n## v0.1.0\n", dir, "CHANGELOG.md")
			write(t, "", dir, "contrib/a/go.mod")
			write(t, "", dir, "cmd/b/go.mod")
			write(t, "", dir, "tests/external/go.mod")
			shell("git init; git config user.name test; git config user.email test@example.com")
			shell("git add .; git commit -m first; " + c.before)

			tags := shell("git tag")
			got := shell(".ci/release check " + c.version + " 2>&1 || echo failed")
			if !regexp.MustCompile(c.want).MatchString(got) {
				t.Errorf("the output does not match %s:\n%s", c.want, got)
			}
			if shell("git tag") != tags {
				t.Error("the script created a tag")
			}
		})
	}
}
