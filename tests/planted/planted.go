// Package planted shows that the simulations can fail. It defines bugs that break the library's
// rules, which "go run ./tests/replay planted" injects through a build overlay. Each must be caught
// by a check on safety, on a guaranteed bound or on a leak. See docs/contributing/testing.md.
package planted

import (
	"cmp"
	"fmt"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

// Variable names the environment variable that switches one fault on.
const Variable = "DISTLOCK_PLANTED"

// switchSource is added to each package that has a fault.
const switchSource = `package %s

import "os"

var plantedFault = os.Getenv(%q)
`

// Names returns the names of the faults.
func Names() []string {
	var names []string
	for _, f := range faults {
		names = append(names, f.name)
	}
	return names
}

// Finder returns the name of the simulation that must find a fault.
func Finder(fault string) string {
	return cmp.Or(finders[fault], "TestVirtualSwarm")
}

// Sources returns the changed and the added files of the library, by their paths below root. They
// contain all faults.
func Sources(root string) (map[string]string, error) {
	files := map[string]string{}
	for _, f := range faults {
		path := filepath.Join(root, f.file)
		if files[path] == "" {
			source, err := os.ReadFile(path)
			if err != nil {
				return nil, fmt.Errorf("%s: %w", f.name, err)
			}
			files[path] = string(source)
		}
		if n := strings.Count(files[path], f.right); n != 1 {
			return nil, fmt.Errorf("%s no longer applies: %s has %q %d times, want once", f.name, f.file, f.right, n)
		}
		wrong := strings.ReplaceAll(f.wrong, "PLANTED", fmt.Sprintf("(plantedFault == %q)", f.name))
		files[path] = strings.Replace(files[path], f.right, wrong, 1)
		parsed, err := parser.ParseFile(token.NewFileSet(), f.file, files[path], 0)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", f.name, err)
		}
		files[filepath.Join(filepath.Dir(path), "planted.go")] = fmt.Sprintf(switchSource, parsed.Name.Name, Variable)
	}
	return files, nil
}

// breach matches the messages of the checks of safety, of the manual's limits, and of leaks.
var breach = regexp.MustCompile(strings.Join([]string{
	"a key has two holders", "a semaphore is over its limit", "a reserved key was granted", "an acknowledged grant is lost",
	"a fence was given twice", "the next holder is too early or stale",
	`fence \d+ was asked for when`, "fence not above", "no order of the", "a tick ran twice",
	"and stores entry", "on another server", "that its disk does not have", "Raft's latest snapshot ends",
	"a lease outlasts the wait", "a takeover has come during a lease", "a complete record has lacked a server",
	"a cluster that needs no lease", "a copy of the record is in use", "a wrong transition of the record", `\d+ takeovers, want 0`,
	"a beat has come without a commit", "Revoke has ended another grant", "Revoke has returned before", "a saved job is lost",
	"the rule of docs/guarantees.md is broken",
	"a timer ends late", "no fault explains that", "although docs/guarantees.md promises that",
	"a mark has come during a lease", "no other request explains a refusal", "the locks exceed MaxState",
	"a watch has lost events silently", "a vote is taken although most voters do not answer", "the dead instances have missed a probe",
	"a tick is lost unseen", "a retry is lost", "a job does not back off", "a job hangs unseen",
	"etcd would keep", "idle dials have grown", "/livez fails with .*, want it to pass",
}, "|"))

// Breach returns the first breach that the output of a run reports, or "". A crash or a fleet that
// stays down is none, because it does not show that one of those checks works.
func Breach(output string) string { return breach.FindString(output) }
