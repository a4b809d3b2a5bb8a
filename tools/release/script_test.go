package release

import (
	"regexp"
	"strings"
	"testing"
)

// The script runs in a small repository with a fake CI.
func TestReleasePrintsTagsOnlyIfAllChecksPass(t *testing.T) {
	for name, c := range map[string]struct{ before, version, want string }{
		"ready":            {"", "v0.2.0", `:\ngit tag v0.2.0 .*\ngit tag contrib/a/v0.2.0 .*\ngit tag cmd/b/v0.2.0 .*$`},
		"no version":       {"", "", `CHANGELOG.md is v0.2.0\nfailed$`},
		"old version":      {"", "v0.1.0", `CHANGELOG.md is v0.2.0\nfailed$`},
		"untracked file":   {"touch new", "v0.2.0", `new\nfailed$`},
		"tag exists":       {"git tag contrib/a/v0.2.0", "v0.2.0", `exists.*\nfailed$`},
		"old pin":          {"sed -i s/v0.2.0/v0.1.0/ cmd/b/go.mod; git commit -am x", "v0.2.0", `cmd/b does not require v0.2.0.*\nfailed$`},
		"CI fails":         {"echo false >>.ci/run; git commit -am x", "v0.2.0", `CI fails\nfailed$`},
		"CI writes a file": {"echo touch new >>.ci/run; git commit -am x", "v0.2.0", `new\nfailed$`},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			shell := func(script string) string {
				return run(t, dir, []string{"GIT_CONFIG_GLOBAL=/dev/null"}, "sh", "-ec", script)
			}
			write(t, read(root, ".ci/release"), dir, ".ci/release")
			write(t, "#!/bin/sh\ntest $DISTLOCK_RELEASE && test $1 = all\n", dir, ".ci/run")
			write(t, "## v0.2.0\n## v0.1.0\n", dir, "CHANGELOG.md")
			write(t, "require "+library+" v0.2.0\n", dir, "contrib/a/go.mod")
			write(t, "require (\n\t"+library+" v0.2.0\n)\n", dir, "cmd/b/go.mod")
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

// The script runs in a small repository with a library and three modules that require it.
func TestTidyPinsTheLibrary(t *testing.T) {
	for name, c := range map[string]struct{ before, version, want, wantInTests string }{
		"no tags":          {"", "", `^v0.0.0-\d{14}-COMMIT$`, `^v0.1.0$`},
		"detached":         {"git checkout --detach", "", `^v0.0.0-\d{14}-COMMIT$`, `^v0.1.0$`},
		"uncommitted work": {"echo broken >>library.go", "", `^v0.0.0-\d{14}-COMMIT$`, `^v0.1.0$`},
		"after a release":  {"git tag v0.2.0; git commit --allow-empty -m x", "", `^v0.2.1-0.\d{14}-COMMIT$`, `^v0.2.1-`},
		"for a release":    {"", "v0.2.0", `^v0.2.0$`, `^v0.2.0$`},
	} {
		t.Run(name, func(t *testing.T) {
			dir, cache := t.TempDir(), t.TempDir()
			env := append([]string{"GOMODCACHE=" + cache, "GOPROXY=off"}, gitEnv...)
			shell := func(script string) string { return run(t, dir, env, "sh", "-ec", script) }
			write(t, read(root, ".ci/release"), dir, ".ci/release")
			write(t, "## v0.2.0\n", dir, "CHANGELOG.md")
			write(t, "module "+library+"\ngo 1.25.0\n", dir, "go.mod")
			write(t, "package distlock\n", dir, "library.go")
			for _, module := range []string{"contrib/a", "cmd/b", "tests/c"} {
				write(t, "module "+library+"/"+module+"\ngo 1.25.0\nrequire "+library+" v0.1.0\n", dir, module, "go.mod")
				write(t, "package p\nimport _ \""+library+"\"\n", dir, module, "p.go")
			}
			shell("go mod edit -replace " + library + "=../.. tests/c/go.mod")
			shell("git init; git add .; git commit -m first; " + c.before)

			tags := shell("git tag")
			shell(".ci/release tidy " + c.version)
			want := strings.Replace(c.want, "COMMIT", shell("git rev-parse HEAD")[:12], 1)
			for module, want := range map[string]string{"contrib/a": want, "cmd/b": want, "tests/c": c.wantInTests} {
				if got := requirements(dir, module)[library]; !regexp.MustCompile(want).MatchString(got) {
					t.Errorf("%s requires %s, want %s", module, got, want)
				}
			}
			if sums := read(dir, "contrib/a/go.sum"); strings.Count(sums, library+" ") != 2 {
				t.Errorf("go.sum lacks the library:\n%s", sums)
			}
			if shell("git tag") != tags {
				t.Error("the script created a tag")
			}
			if files := shell("find " + cache + " -type f -size +0"); files != "" {
				t.Errorf("the script wrote to the module cache: %s", files)
			}
		})
	}
}
