package manual

import (
	"regexp"
	"strings"
	"testing"
)

// A team on Kubernetes needs none of the ideas of a cluster without a witness, and only one way to
// start and to stop.
func TestShortPathHasOnlyWhatKubernetesNeeds(t *testing.T) {
	_, list, _ := strings.Cut(read(t, "README.md"), "\n## The short path\n")
	pages := regexp.MustCompile(`(?m)^\d\. \[.*?\]\((.*?)\)`).FindAllStringSubmatch(list, -1)
	if len(pages) != 4 {
		t.Fatalf("the short path has %d pages", len(pages))
	}
	needless := regexp.MustCompile(`Expect\b|EXPECT|Reform|[Rr]oll\s+call|distlock\.Join|LeaveOnSignal`)
	for _, page := range pages {
		// The path ends where the guarantees of the next setup begin.
		text, _, _ := strings.Cut(read(t, page[1]), "\n## With your database as the witness\n")
		if found := needless.FindAllString(text, -1); found != nil {
			t.Errorf("%s names %q", page[1], found)
		}
	}
}
