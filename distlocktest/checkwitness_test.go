package distlocktest_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/godistlock/distlock/distlocktest"
)

// flaws has, for each flaw of a flawedWitness, the subtest of CheckWitness that must fail.
var flaws = map[string]string{
	"overwrites": "versions", "repeats-versions": "versions", "caches": "versions", "fails-on-conflict": "versions",
	"recreates": "versions", "is-not-atomic": "race", "folds-case": "groups", "trims-spaces": "groups",
	"merges-emoji": "groups", "cuts-names": "groups", "cuts-records": "records", "rewrites-json": "records",
	"ignores-context": "context", "ignores-names": "groups", "drops-suffixes": "groups",
}

// flawedWitness is correct, except for its flaw.
type flawedWitness struct {
	flaw string

	mu             sync.Mutex        // guards the fields below
	stored, cached map[string]stored // by key
	swaps          int
}

type stored struct {
	record  []byte
	version string
}

func (w *flawedWitness) key(group string) string {
	switch w.flaw {
	case "folds-case":
		return strings.ToLower(group)
	case "trims-spaces":
		return strings.TrimSpace(group)
	case "merges-emoji":
		return strings.Map(func(r rune) rune { return min(r, 0xfffd) }, group)
	case "ignores-names":
		return ""
	case "drops-suffixes":
		name, _, _ := strings.Cut(group, ".locks-")
		return name
	case "cuts-names":
		return group[:min(len(group), 63)]
	}
	return group
}

func (w *flawedWitness) Load(ctx context.Context, group string) ([]byte, string, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if ctx.Err() != nil && w.flaw != "ignores-context" {
		return nil, "", ctx.Err()
	}
	if w.cached[group].version == "" || w.flaw != "caches" {
		w.cached[group] = w.stored[w.key(group)]
	}
	return w.cached[group].record, w.cached[group].version, nil
}

func (w *flawedWitness) Swap(ctx context.Context, group, version string, record []byte) (string, bool, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch current := w.stored[w.key(group)].version; {
	case ctx.Err() != nil:
		return "", false, ctx.Err()
	case current == version, w.flaw == "overwrites", w.flaw == "recreates" && current == "":
	case w.flaw == "fails-on-conflict":
		return "", false, errors.New("conflict")
	default:
		return "", false, nil
	}
	w.swaps++
	next := strconv.Itoa(w.swaps)
	switch w.flaw {
	case "is-not-atomic":
		w.mu.Unlock()
		time.Sleep(5 * time.Millisecond) // a round trip between the comparison and the write
		w.mu.Lock()
	case "repeats-versions":
		next = string(record)
	case "cuts-records":
		record = record[:min(len(record), 8<<10)]
	case "rewrites-json":
		var compact bytes.Buffer
		json.Compact(&compact, record)
		record = compact.Bytes()
	}
	w.stored[w.key(group)] = stored{record, next}
	return next, true, nil
}

// CheckWitness fails its test, so a child process runs it.
func TestCheckWitnessFindsFlaws(t *testing.T) {
	const isChild = "DISTLOCK_TEST_FLAWED_WITNESSES"
	check := func(flaw string) {
		t.Run(flaw, func(t *testing.T) {
			distlocktest.CheckWitness(t, &flawedWitness{flaw: flaw, stored: map[string]stored{}, cached: map[string]stored{}})
		})
	}
	if os.Getenv(isChild) != "" {
		for flaw := range flaws {
			check(flaw)
		}
		return
	}
	check("none")
	child := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
	child.Env = append(os.Environ(), isChild+"=1")
	out, err := child.CombinedOutput()
	for flaw, subtest := range flaws {
		if !bytes.Contains(out, []byte("--- FAIL: "+t.Name()+"/"+flaw+"/"+subtest+" ")) {
			t.Errorf("the subtest %q misses a witness that %s; the child has ended with %v:\n%s", subtest, flaw, err, out)
		}
	}
}
