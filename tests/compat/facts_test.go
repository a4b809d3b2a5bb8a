package compat

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"testing"
)

// facts is a set of statements about a tree on which a program can depend. A compatible change only
// adds statements.
type facts map[string]bool

func (f facts) add(format string, args ...any) { f[fmt.Sprintf(format, args...)] = true }

// removed matches what is gone on purpose: the wait for a bound, in the leader's reports to other
// processes. v1.0.0-rc.9 treats its absence as no wait.
var removed = regexp.MustCompile(`^JSON of answer\.DetachedWait `)

// keptBy fails for each fact of the release that today lacks. known is a fact that every such
// release has. Its absence shows that the test does not find the facts.
func (f facts) keptBy(t *testing.T, today facts, known string) {
	t.Helper()
	all := slices.Sorted(maps.Keys(f))
	if !f[known] {
		t.Fatalf("the test does not find %q in the release, only %q", known, all)
	}
	for _, fact := range all {
		if !today[fact] && !removed.MatchString(fact) {
			t.Errorf("the working tree has lost: %s", fact)
		}
	}
	t.Logf("compared %d facts", len(all))
}
