package incluster_test

import (
	"os/exec"
	"strings"
	"testing"
)

// One import of client-go would add all API groups to the recommended program.
func TestExampleImportsNoModuleOfKubernetes(t *testing.T) {
	out, err := exec.CommandContext(t.Context(), "go", "list", "-deps", "../example").CombinedOutput()
	if err != nil || !strings.Contains(string(out), "/kubewitness/incluster\n") {
		t.Fatalf("go list does not show this package: %v\n%s", err, out)
	}
	for path := range strings.Lines(string(out)) {
		if strings.Contains(path, "k8s.io/") {
			t.Fatalf("the example imports %s", path)
		}
	}
}
