//go:build long

package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// These tests are in the long tier, because their first build compiles the runtime.

const tiny = "./tests/replay/testdata/tiny"

// onTiny runs a command on the simulations in testdata/tiny.
func onTiny(t *testing.T, command string, args ...string) (output string, err error) {
	first := []string{command, "-package", tiny}
	if command == "sweep" || command == "check" {
		first = append(first, "-failures", t.TempDir())
	}
	var out strings.Builder
	err = execute(t.Context(), append(first, args...), &out)
	return out.String(), err
}

// follow runs the last command that output recommends.
func follow(t *testing.T, output, label string) (string, error) {
	t.Helper()
	lines := regexp.MustCompile(label+`: go run ./tests/replay (.*)`).FindAllStringSubmatch(output, -1)
	if len(lines) == 0 {
		t.Fatalf("no command to %s in:\n%s", label, output)
	}
	var out strings.Builder
	err := execute(t.Context(), strings.Fields(lines[len(lines)-1][1]), &out)
	return out.String(), err
}

func wantFailure(t *testing.T, output string, err error, texts ...string) {
	t.Helper()
	if err == nil {
		t.Fatalf("no failure:\n%s", output)
	}
	for _, text := range texts {
		if !strings.Contains(output, text) {
			t.Fatalf("%v, but %q is not in:\n%s", err, text, output)
		}
	}
}

var messagesHash = regexp.MustCompile(`messages \w+`)

func TestLongEachSeedHasOneRunOfItsOwn(t *testing.T) {
	swept, err := onTiny(t, "sweep", "-run", "Chance", "-seeds", "8", "-twice", "-v")
	if err != nil || !strings.Contains(swept, "0 failed, 8 replayed exactly") {
		t.Fatalf("got error %v, want nil with no failures and 8 exact replays:\n%s", err, swept)
	}
	hashes := messagesHash.FindAllString(swept, -1)
	slices.Sort(hashes)
	if len(slices.Compact(hashes)) != 8 {
		t.Errorf("two seeds have the same run:\n%s", swept)
	}
	alone, err := onTiny(t, "run", "-seed", "5", "TestChance")
	if err != nil || !slices.Contains(hashes, messagesHash.FindString(alone)) {
		t.Errorf("a seed differs when it runs alone: %v\n%s", err, alone)
	}
}

func TestLongARaceBetweenMutexSectionsIsFoundAndRepeats(t *testing.T) {
	output, err := onTiny(t, "sweep", "-run", "LostUpdate", "-seeds", "100")
	wantFailure(t, output, err, "an update is lost", "\n100 seeds")
	output, err = follow(t, output, "repeat")
	wantFailure(t, output, err, "an update is lost")
}

func TestLongShrinkFindsTheTwoFaults(t *testing.T) {
	output, err := onTiny(t, "run", "TestTwoFaults")
	wantFailure(t, output, err, "broken by two of 30 faults")
	output, err = follow(t, output, "shrink")
	if err != nil || !strings.Contains(output, "2 of 30 faults:\n  fault 7 at 6s: a cut\n  fault 23 at 22s: a cut\n") {
		t.Fatalf("got error %v, want nil with the 30 faults shrunk to 7 and 23:\n%s", err, output)
	}
	output, err = follow(t, output, "repeat")
	wantFailure(t, output, err, "broken by two of 2 faults")
}

func TestLongCheckFindsARunThatDoesNotReplay(t *testing.T) {
	output, err := onTiny(t, "check", "-run", "DependsOnTheProcess")
	wantFailure(t, output, err, "does not replay")
}

func TestLongBubblesOfOneTestAddUp(t *testing.T) {
	if output, err := onTiny(t, "run", "TestTwoBubbles"); err != nil || !strings.Contains(output, "simulated 2m0s") {
		t.Errorf("got error %v, want nil with 2m0s of simulated time:\n%s", err, output)
	}
}

func TestLongAStuckRunFails(t *testing.T) {
	output, err := onTiny(t, "run", "TestStuck")
	wantFailure(t, output, err, "the simulation is stuck", "tiny.TestStuck")
}

func TestLongAnotherOverlayApplies(t *testing.T) {
	original, err := filepath.Abs("testdata/tiny/tiny_test.go")
	if err != nil {
		t.Fatal(err)
	}
	source, err := os.ReadFile(original)
	if err != nil {
		t.Fatal(err)
	}
	planted, file := filepath.Join(t.TempDir(), "planted.go"), filepath.Join(t.TempDir(), "overlay.json")
	text, _ := json.Marshal(map[string]any{"Replace": map[string]string{original: planted}})
	os.WriteFile(file, text, 0o600)
	os.WriteFile(planted, []byte(strings.Replace(string(source), "broken by", "planted beside", 1)), 0o600)
	output, err := onTiny(t, "run", "-overlay", file, "TestTwoFaults")
	wantFailure(t, output, err, "planted beside two", "-overlay "+file)
}

func TestLongToolchainInTheModuleCache(t *testing.T) {
	env, err := readGoEnvironment(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	modules := t.TempDir()
	goroot := filepath.Join(modules, "toolchain")
	if err := os.Symlink(env.GOROOT, goroot); err != nil {
		t.Skip("cannot link a toolchain into a module cache:", err)
	}
	t.Setenv("GOMODCACHE", modules)
	t.Setenv("GOROOT", goroot)
	t.Setenv("GOTOOLCHAIN", "local")
	b := &binaries{buildOptions: buildOptions{pkg: tiny}, root: filepath.Dir(env.GOMOD), scratch: t.TempDir(), cache: t.TempDir()}
	env.GOROOT, env.GOMODCACHE = goroot, modules
	if err := b.build(t.Context(), env.Toolchain); err != nil {
		t.Error(err)
	}
}

func TestLongSearchSkipsASeedThatFailsWithoutItsFault(t *testing.T) {
	output, err := onTiny(t, "planted", "-run", "^lease-(outlasts-the-session|counts-from-the-answer)$", "-seeds", "3")
	wantFailure(t, output, err, "lease-outlasts-the-session is found after 3 seeds", "lease-counts-from-the-answer is found after 3 seeds")
	if n := strings.Count(err.Error(), "fails without a planted fault"); n != 1 {
		t.Errorf("the seed is reported %d times, want once: %v", n, err)
	}
	output, err = follow(t, err.Error(), "repeat")
	wantFailure(t, output, err, "a key has two holders")
}
