package manual

import (
	"strings"
	"testing"
)

// The README and one setup page are all that a team has to read before it deploys.
func TestReadmeAndASetupHaveUnder3000Words(t *testing.T) {
	readme := read(t, "README.md")
	for _, page := range []string{"docs/kubernetes.md", "docs/database-witness.md", "docs/fixed-machines.md"} {
		if words := len(strings.Fields(readme + read(t, page))); words >= 3000 {
			t.Errorf("README.md and %s have %d words, want under 3,000", page, words)
		}
	}
}
