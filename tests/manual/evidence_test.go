package manual

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
)

// The sizes that grow with the tests are counted in their sources.
func TestTrustPageHasTheTrueSizes(t *testing.T) {
	lines := func(filePattern, beginning string) (n int) {
		for _, file := range files(t, filePattern) {
			n += len(regexp.MustCompile(`(?m)^`+beginning).FindAllString(read(t, file), -1))
		}
		return n
	}
	cases, holding := lines(`^tests/model/cases\.txt$`, `\w`), lines(`^tests/model/cases\.txt$`, `holds `)
	ofTheScript := lines(`^tests/model/cases\.txt$`, `(too-deep|vacuous) `)
	page := strings.Join(strings.Fields(read(t, "docs/trust.md")), " ")
	for _, want := range []string{
		fmt.Sprintf("| %d models, %d cases |", len(files(t, `^tests/model/\w+\.pml$`)), cases),
		fmt.Sprintf("In %d cases", holding),
		fmt.Sprintf("Each of %d others", cases-holding-ofTheScript),
		fmt.Sprintf("| %d faults |", lines(`^tests/planted/faults\.go$`, `\t\{"`)),
		fmt.Sprintf("| %d scenarios | `make kube`", lines(`^tests/kube/\w+_test\.go$`, `func Test`)),
		fmt.Sprintf("| %d releases |", lines(`^tests/compat/releases\.txt$`, `\w`)),
	} {
		if !strings.Contains(page, want) {
			t.Errorf("docs/trust.md must say %q", want)
		}
	}
}

func TestMakeTargetsExist(t *testing.T) {
	makefile, count := read(t, "Makefile"), 0
	command := regexp.MustCompile("`make ([a-z-]+)")
	for _, page := range files(t, `^(README|SECURITY|CONTRIBUTING|docs/.*|examples/.*)\.md$`) {
		for _, m := range command.FindAllStringSubmatch(read(t, page), -1) {
			count++
			if !strings.Contains(makefile, "\n"+m[1]+":") {
				t.Errorf("%s names make %s, which the Makefile lacks", page, m[1])
			}
		}
	}
	if count < 20 {
		t.Errorf("found only %d commands", count)
	}
}
