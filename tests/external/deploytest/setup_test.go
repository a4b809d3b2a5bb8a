package deploytest

import (
	"regexp"
	"strings"
	"testing"
)

// deployment.yaml marks the lines that a user adds to their own Deployment.
func TestSetupAddsAtMost15Lines(t *testing.T) {
	ofLibrary := regexp.MustCompile(`DISTLOCK_|7950|startupz|shop-locks: member|[sS]erviceAccount`)
	manual := read(t, "docs/kubernetes.md")
	var added int
	var own strings.Builder
	for line := range strings.Lines(read(t, "examples/kubernetes/deployment.yaml")) {
		setting, _, marked := strings.Cut(line, " # locks")
		if !marked {
			own.WriteString(line)
			continue
		}
		added++
		if !strings.Contains(manual, strings.TrimSpace(setting)) {
			t.Errorf("docs/kubernetes.md does not show %q", setting)
		}
	}
	if added > 15 {
		t.Errorf("the setup adds %d lines", added)
	}
	if found := ofLibrary.FindAllString(own.String(), -1); found != nil {
		t.Errorf("lines with %q are for the library, and lack the mark", found)
	}
}
