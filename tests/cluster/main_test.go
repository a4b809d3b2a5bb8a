package cluster_test

import (
	"fmt"
	"os"
	"os/exec"
	"testing"
)

// children maps each value of childEnv to the function that a child process runs.
var children = map[string]func() error{
	"quiet": quietChild,
}

const childEnv = "DISTLOCK_TEST_CHILD"

func TestMain(m *testing.M) {
	what := os.Getenv(childEnv)
	if what == "" {
		os.Exit(m.Run())
	}
	if err := children[what](); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// child returns a command that runs children[what] with additional environment variables.
//
// The calling test must not be parallel, which Setenv enforces. Until its exec, a child has a copy
// of every socket, so another test could find the port of a stopped member still in use.
func child(t testing.TB, what string, env ...string) *exec.Cmd {
	t.Helper()
	t.Setenv(childEnv, what)
	exe, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), exe)
	cmd.Env = append(os.Environ(), env...)
	return cmd
}
