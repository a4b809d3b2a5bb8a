package release

import (
	"os/exec"
	"slices"
	"strings"
	"testing"
)

// Upgrading memberlist breaks a user's build. The manual must quote the errors, and its fix must
// work without changing the version of memberlist or raft.
func TestManualFixesTheBuildWithNewerMemberlist(t *testing.T) {
	const memberlist, raft = "github.com/hashicorp/memberlist", "github.com/hashicorp/raft"
	p := projectBeside(t)
	upgrade := []string{"get", memberlist + "@v0.7.0", raft + "@v1.7.3"}
	p.wantDocumentedFailure(upgrade...)

	// The requirement can also arrive through another module, or through an edit of go.mod.
	p.goCommand("mod", "edit", "-require", memberlist+"@v0.7.0")
	p.wantDocumentedFailure("mod", "tidy")
	p.goCommand("mod", "tidy", "-e")
	p.wantDocumentedFailure("build")

	for _, command := range installingBlock(t, "sh") {
		run(t, p.dir, p.env, strings.Fields(command)...)
	}
	p.goCommand(upgrade...)
	want := memberlist + " v0.7.0\n" + raft + " v1.7.3"
	if got := p.goCommand("list", "-m", memberlist, raft); got != want {
		t.Fatalf("after the fix: got versions %q, want %q", got, want)
	}
	p.takeLock("-gcflags=" + library + "/...=" + unoptimized)
}

// wantDocumentedFailure checks that a go command fails with an error that the manual quotes.
func (p project) wantDocumentedFailure(args ...string) {
	p.t.Helper()
	cmd := exec.CommandContext(p.t.Context(), "go", args...)
	cmd.Dir = p.dir
	cmd.Env = append(cmd.Environ(), p.env...)
	out, err := cmd.CombinedOutput()
	quoted := installingBlock(p.t, "text")
	isQuoted := slices.ContainsFunc(quoted, func(text string) bool { return strings.Contains(string(out), text) })
	if err == nil || !isQuoted {
		p.t.Errorf("%s: got error %v, want a failure with one of %q:\n%s", cmd, err, quoted, out)
	}
}

// installingBlock returns the lines of the first code block in the given language under the
// reference's "Installing" heading.
func installingBlock(t *testing.T, language string) []string {
	t.Helper()
	_, section, _ := strings.Cut(read(root, "docs/reference.md"), "\n## Installing\n")
	section, _, _ = strings.Cut(section, "\n## ")
	_, rest, _ := strings.Cut(section, "```"+language+"\n")
	block, _, found := strings.Cut(rest, "\n```")
	if !found {
		t.Fatalf("got no %s block under Installing in docs/reference.md, want one", language)
	}
	return strings.Split(block, "\n")
}
