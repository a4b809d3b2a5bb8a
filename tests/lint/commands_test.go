package lint_test

import (
	"io/fs"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// A shared name would either be an alias, or mean two different things.
func TestMakeTargetsAndStepsHaveDifferentNames(t *testing.T) {
	steps := ciSteps(t)
	for _, target := range makeTargets(t) {
		if slices.Contains(steps, target) {
			t.Errorf("%s is both a Make target and a step of .ci/run", target)
		}
	}
}

// Both programs' names also occur in prose, so a mention only counts as a command if it is quoted
// or formatted as code. \x60 is a backtick.
const (
	codeStart = `(?:\x60|^(?://|#)?\t+|^(?: {3,})?|\b[A-Z_]+=\S+ )`
	codeEnd   = `(?:\x60| [A-Z_]+=| +#|$)`
	argument  = `(?: [a-z][a-z0-9-]*)`
)

var (
	makeInCode = regexp.MustCompile(`(?m)` + codeStart + `make(` + argument + `+)` + codeEnd)
	makeInText = regexp.MustCompile(`(?:["(]|run |use )make(` + argument + `)(?:[":)]| [A-Z_]+=)`)
	ciCommand  = regexp.MustCompile(`(?m)(?:["(]|` + codeStart + `)\.ci/run(` + argument + `+)`)
)

func TestMentionedCommandsExist(t *testing.T) {
	targets, steps := makeTargets(t), append(ciSteps(t), "all")
	mentions := 0
	check := func(file, text, program string, command *regexp.Regexp, known []string) {
		if !strings.Contains(text, program+" ") {
			return
		}
		for _, m := range command.FindAllStringSubmatch(text, -1) {
			for name := range strings.FieldsSeq(m[1]) {
				mentions++
				if !slices.Contains(known, name) {
					t.Errorf("%s mentions %s %s, which does not exist", file, program, name)
				}
			}
		}
	}
	isText := regexp.MustCompile(`\.(md|go|js|ya?ml|txt|sh)$|^\.ci/|(^|/)(Makefile|run|check)$`).MatchString
	err := fs.WalkDir(repository, ".", func(file string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && (file == "bin" || entry.Name() == ".git" || entry.Name() == "node_modules"):
			return fs.SkipDir
		case !entry.IsDir() && isText(file) && file != "CHANGELOG.md": // which describes old releases
			text := readText(t, file)
			check(file, text, "make", makeInCode, targets)
			check(file, text, "make", makeInText, targets)
			check(file, text, ".ci/run", ciCommand, steps)
		}
		return nil
	})
	if err != nil || mentions < 50 {
		t.Fatalf("found %d mentions, error %v; want at least 50", mentions, err)
	}
}

func makeTargets(t *testing.T) []string { return declared(t, "Makefile", `(?m)^([a-z0-9-]+):`) }

func ciSteps(t *testing.T) []string { return declared(t, ".ci/run", `(?m)^step_([a-z0-9-]+)\(\)`) }

// declared returns the first group of each match of pattern in file.
func declared(t *testing.T, file, pattern string) (names []string) {
	t.Helper()
	for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(readText(t, file), -1) {
		names = append(names, m[1])
	}
	if len(names) < 10 {
		t.Fatalf("found %d names in %s, want at least 10", len(names), file)
	}
	return names
}
