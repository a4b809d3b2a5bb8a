package release

import (
	"regexp"
	"strings"
	"testing"
)

// The manual's commands name no version, so the tags alone decide what users get. The go command
// prefers any release to a release candidate, so a tag for an earlier row of the changelog's table
// would hide the candidate.
func TestCommandsWithoutAVersionGetTheNewestCode(t *testing.T) {
	const candidate = "v1.0.0-rc.2"
	r := newSmallRepository(t)
	table := "| v0.4.1 | `" + r.shell("git rev-parse --short HEAD") + "` |\n"
	write(t, "## "+candidate+"\n"+table, r.dir, "CHANGELOG.md")
	r.shell("git commit -am changelog; .ci/release pin; git commit -am pin")

	// check compares the version that a new user gets with a regular expression. The library is
	// installed alone, because the pin of an adapter would raise a version that is too old.
	check := func(t *testing.T, want string) {
		for _, module := range []string{library, library + "/contrib/a"} {
			for _, command := range []string{"get " + module + "@latest", "get " + module, "mod tidy"} {
				p := newProject(t, origin{dir: r.dir}.overGit(t), module)
				p.goCommand(strings.Fields(command)...)
				if got := requirements(p.dir)[module]; !regexp.MustCompile(want).MatchString(got) {
					t.Errorf("go %s gives %s %s, want %s", command, module, got, want)
				}
			}
		}
	}

	head := r.shell("git rev-parse HEAD")[:12]
	t.Run("before the tag", func(t *testing.T) { check(t, `^v0\.0\.0-\d{14}-`+head+`$`) })
	r.shell(".ci/release tag " + candidate + "; git commit --allow-empty -m unreleased")
	t.Run("after the tag", func(t *testing.T) { check(t, "^"+regexp.QuoteMeta(candidate)+"$") })
}
