package release

import (
	"regexp"
	"strings"
	"testing"
)

// passingCI stands in for .ci/run.
const passingCI = `#!/bin/sh -e
if [ "$*" = "--list all" ]; then
	printf '%s\n' tests fuzz release
	exit
fi
test $DISTLOCK_RELEASE
echo CI runs $* with seed $DISTLOCK_SEED
`

// A smallRepository has the script, a CI that passes, a library, and three modules that require it.
// Its newest version is v0.2.0.
type smallRepository struct {
	t                *testing.T
	dir, moduleCache string
}

func newSmallRepository(t *testing.T) smallRepository {
	r := smallRepository{t, t.TempDir(), t.TempDir()}
	write(t, read(root, ".ci/release"), r.dir, ".ci/release")
	write(t, passingCI, r.dir, ".ci/run")
	write(t, "## v0.2.0\n| v0.1.0 |\n", r.dir, "CHANGELOG.md")
	write(t, "module "+library+"\ngo 1.27.0\n", r.dir, "go.mod")
	write(t, "package distlock\n", r.dir, "library.go")
	for _, module := range []string{"contrib/a", "contrib/b", "tests/c"} {
		write(t, "module "+library+"/"+module+"\ngo 1.27.0\nrequire "+library+" v0.1.0\n", r.dir, module, "go.mod")
		write(t, "", r.dir, module, "go.sum")
		write(t, "package p\nimport _ \""+library+"\"\n", r.dir, module, "p.go")
	}
	r.shell("go mod edit -replace " + library + "=../.. tests/c/go.mod")
	r.shell("git init; git add .; git commit -m first")
	return r
}

func (r smallRepository) shell(script string) string {
	r.t.Helper()
	env := append([]string{"GOMODCACHE=" + r.moduleCache, "GOPROXY=off"}, gitEnv...)
	return run(r.t, r.dir, env, "sh", "-ec", script)
}

func TestReleaseTagsAllModules(t *testing.T) {
	for name, c := range map[string]struct{ steps, wantSteps string }{
		"all steps but fuzz": {"", "tests release"},
		"only the last step": {"release", "release"},
	} {
		t.Run(name, func(t *testing.T) {
			r, remote := newSmallRepository(t), t.TempDir()
			r.shell("git init --bare " + remote + "; git remote add origin " + remote)

			output := r.shell("DISTLOCK_SEED=7 .ci/release tag v0.2.0 " + c.steps) // left over from a search
			if !strings.Contains(output, "CI runs "+c.wantSteps+" with seed 1\n") {
				t.Errorf("CI has not run %s with seed 1:\n%s", c.wantSteps, output)
			}
			r.shell(output[strings.LastIndex(output, "\n"):])
			const want = "contrib/a/v0.2.0\ncontrib/b/v0.2.0\nv0.2.0"
			if got := git(t, remote, "tag", "--points-at", r.shell("git rev-parse HEAD")); got != want {
				t.Errorf("HEAD has the tags %q, want %q", got, want)
			}
			if mod := git(t, remote, "show", "contrib/a/v0.2.0:contrib/a/go.mod"); !strings.Contains(mod, library+" v0.2.0") {
				t.Errorf("the adapter does not require the new library:\n%s", mod)
			}
		})
	}
}

func TestFailedReleaseChangesNothing(t *testing.T) {
	for name, c := range map[string]struct{ before, version, want string }{
		"no version":       {"", "", `CHANGELOG.md is v0.2.0`},
		"old version":      {"", "v0.1.0", `CHANGELOG.md is v0.2.0`},
		"unreleased work":  {`sed -i '1c ## Unreleased' CHANGELOG.md; git commit -am x`, "v0.2.0", `replace the Unreleased heading.*`},
		"untracked file":   {"touch new", "v0.2.0", `new`},
		"edited go.mod":    {"echo // mine >>go.mod", "v0.2.0", `go.mod`},
		"tag exists":       {"git tag contrib/a/v0.2.0", "v0.2.0", `exists; choose a new version`},
		"tidy fails":       {`echo 'import _ "` + library + `/x"' >>contrib/b/p.go; git commit -am x`, "v0.2.0", `cannot be tidied.*`},
		"CI fails":         {"echo false >>.ci/run; git commit -am x", "v0.2.0", `CI fails`},
		"CI changes a pin": {"echo 'echo >>contrib/b/go.sum' >>.ci/run; git commit -am x", "v0.2.0", `go.sum`},
		"detached":         {"git checkout --detach", "v0.2.0", `check out the branch.*`},
		"CI writes a file": {"echo touch new >>.ci/run; git commit -am x", "v0.2.0", `new`},
	} {
		t.Run(name, func(t *testing.T) {
			const state = "git show-ref; git diff HEAD"
			r := newSmallRepository(t)
			r.shell(c.before)
			before := r.shell(state)
			got := r.shell(".ci/release tag " + c.version + " 2>&1 || echo failed")
			if !regexp.MustCompile(c.want + `\nfailed$`).MatchString(got) {
				t.Errorf("the script has not failed with %s:\n%s", c.want, got)
			}
			if after := r.shell(state); after != before {
				t.Errorf("the repository was:\n%s\nand is:\n%s", before, after)
			}
		})
	}
}

func TestTidyLeavesThePinAlone(t *testing.T) {
	r := newSmallRepository(t)
	r.shell(".ci/release pin; git commit -am pin")
	pinned := r.shell("git rev-parse HEAD")
	r.shell("echo // newer >>library.go; : >contrib/a/go.sum; git commit -am untidy")

	r.shell(".ci/release tidy")
	if diff := r.shell("git diff " + pinned + " -- contrib tests"); diff != "" {
		t.Errorf("got these changes since the pin, want none:\n%s", diff)
	}
}

func TestPinRequiresTheLibrary(t *testing.T) {
	for name, c := range map[string]struct{ before, version, want, wantInTests string }{
		"no tags":          {"", "", `^v0.0.0-\d{14}-COMMIT$`, `^v0.1.0$`},
		"detached":         {"git checkout --detach", "", `^v0.0.0-\d{14}-COMMIT$`, `^v0.1.0$`},
		"uncommitted work": {"echo broken >>library.go", "", `^v0.0.0-\d{14}-COMMIT$`, `^v0.1.0$`},
		"after a release":  {"git tag v0.2.0; git commit --allow-empty -m x", "", `^v0.2.1-0.\d{14}-COMMIT$`, `^v0.2.1-`},
		"for a release":    {"", "v0.2.0", `^v0.2.0$`, `^v0.2.0$`},
	} {
		t.Run(name, func(t *testing.T) {
			r := newSmallRepository(t)
			r.shell(c.before)

			tags := r.shell("git tag")
			r.shell(".ci/release pin " + c.version)
			want := strings.Replace(c.want, "COMMIT", r.shell("git rev-parse HEAD")[:12], 1)
			for module, want := range map[string]string{"contrib/a": want, "contrib/b": want, "tests/c": c.wantInTests} {
				if got := requirements(r.dir, module)[library]; !regexp.MustCompile(want).MatchString(got) {
					t.Errorf("%s requires %s, want %s", module, got, want)
				}
			}
			if sums := read(r.dir, "contrib/a/go.sum"); strings.Count(sums, library+" ") != 2 {
				t.Errorf("go.sum lacks the library:\n%s", sums)
			}
			if r.shell("git tag") != tags {
				t.Error("the script created a tag")
			}
			if files := r.shell("find " + r.moduleCache + " -type f -size +0"); files != "" {
				t.Errorf("the script wrote to the module cache: %s", files)
			}
		})
	}
}
