//go:build long

package distlock_test

import (
	"errors"
	"os/exec"
	"strings"
	"testing"
)

// The build in TestReadmeCompiles can fail.
func TestLongBrokenReadmeDoesNotCompile(t *testing.T) {
	block := readmeBlocks(t, "go")[0]
	for what, broken := range map[string]string{
		"an unknown method": strings.Replace(block, ".Lock(", ".Lok(", 1),
		"a wrong type":      strings.Replace(block, "Peers: peers", "Peers: bind", 1),
		"an unused value":   "unused := 1\n" + block,
	} {
		out, err := buildBlock(t, broken)
		var exit *exec.ExitError
		if !errors.As(err, &exit) || !strings.Contains(out, "readme.go:") {
			t.Errorf("%s compiles: %v\n%s", what, err, out)
		}
	}
}
