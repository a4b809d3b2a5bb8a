package compat

import (
	"context"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// removedPrograms are gone on purpose. The converter is run from its release, and the demo is
// "go run ./examples".
var removedPrograms = []string{"cmd/distlock-convert", "examples/demo"}

func TestFlags(t *testing.T) {
	withLatest(t, func(t *testing.T, release *tree) {
		old, today := facts{}, facts{}
		for _, dir := range slices.Concat(release.dirsWith("cmd/*/main.go"), release.dirsWith("examples/*/main.go")) {
			if slices.Contains(removedPrograms, dir) {
				continue
			}
			if old.addUsage(t, dir, release) == 0 {
				t.Errorf("the test finds no flag and no argument of %s", dir)
			}
			today.addUsage(t, dir, working)
		}
		old.keptBy(t, today, `examples/http -bind string (default "127.0.0.1:7951")`)
	})
}

var (
	// flagUsage matches the entry of a flag in the text of package flag: name, type and description.
	flagUsage   = regexp.MustCompile(`(?m)^  (-\S+)( \w+)?\s+(.*(?:\n    \t.*)*)`)
	flagDefault = regexp.MustCompile(` \(default ("[^"]*"|[^ )]+)\)$`)
	// commandUsage matches a line such as "  distlock ls URL [PREFIX]  list the keys".
	commandUsage = regexp.MustCompile(`(?m)^  distlock((?: \S+)+)`)
	variable     = regexp.MustCompile(`\b(DISTLOCK|SHOP)_[A-Z_]+`)
	getenv       = regexp.MustCompile(`(?:os\.Getenv|matches)\("(\w+)"\)`)
)

// withoutFlags is the example that has only environment variables. It would start in spite of -h.
const withoutFlags = "examples/service"

// addVariables adds the environment variables that a program's source reads. It returns the number
// of new facts.
func (f facts) addVariables(dir string, tr *tree) int {
	before := len(f)
	for _, m := range getenv.FindAllStringSubmatch(read(tr.dir, dir, "main.go"), -1) {
		f.add("%s reads %s", dir, m[1])
	}
	return len(f) - before
}

// addUsage adds the flags, arguments and environment variables that a program lists for -h. It
// returns the number of new facts.
func (f facts) addUsage(t *testing.T, dir string, tr *tree) int {
	t.Helper()
	if dir == withoutFlags {
		return f.addVariables(dir, tr)
	}
	exe := tr.command(t, dir)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	out, _ := exec.CommandContext(ctx, exe, "-h").CombinedOutput() // any exit status will do
	usage, before := string(out), len(f)
	for _, m := range flagUsage.FindAllStringSubmatch(usage, -1) {
		f.add("%s %s%s%s", dir, m[1], m[2], flagDefault.FindString(m[3]))
	}
	for _, m := range commandUsage.FindAllStringSubmatch(usage, -1) {
		// A command may end before each optional argument.
		parts := strings.Split(strings.ReplaceAll(m[1], "]", ""), "[")
		for i := range parts {
			f.add("%s %s", dir, strings.TrimSpace(strings.Join(parts[:i+1], "")))
		}
	}
	for _, name := range variable.FindAllString(usage, -1) {
		f.add("%s reads %s", dir, name)
	}
	return len(f) - before
}

// Operators keep an installed command while the cluster is updated, or update the command first.
func TestCommandWorksWithTheOtherVersion(t *testing.T) {
	withLatest(t, func(t *testing.T, release *tree) {
		for command, server := range map[*tree]*tree{release: working, working: release} {
			exe, m := command.command(t, "cmd/distlock"), startCluster(t, server, 1, setup{durable: true})[0]
			held := m.lock("key=stock&detached=1h")
			run(t, exe, "top", m.url())
			if list := run(t, exe, "ls", m.url(), "sto"); !strings.Contains(list, held.Fence.String()) {
				t.Errorf("ls of %s does not show the fence %s:\n%s", command.name, held.Fence, list)
			}
			run(t, "sh", "-c", `echo y | "$@"`, "sh", exe, "unlock", m.url(), "stock", held.Fence.String())
			m.lock("key=stock")
		}
	})
}
