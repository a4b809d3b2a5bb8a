package planted

import (
	"slices"
	"strings"
	"testing"
)

func TestAllFaultsApply(t *testing.T) {
	if _, err := Sources("../.."); err != nil {
		t.Fatal(err)
	}
	for _, f := range faults {
		if !strings.Contains(f.wrong, "PLANTED") {
			t.Errorf("%s is always on, because it lacks PLANTED", f.name)
		}
	}
	if sorted := slices.Sorted(slices.Values(Names())); len(slices.Compact(sorted)) != len(Names()) {
		t.Errorf("two faults have the same name: %v", Names())
	}
}

func TestOnlyABreachOfSafetyCounts(t *testing.T) {
	for output, want := range map[string]string{
		"history.go:140: a key has two holders at 3s": "a key has two holders",
		"recovery.go:66: served late, 2s":             "",
		"panic: runtime error":                        "",
	} {
		if got := Breach(output); got != want {
			t.Errorf("Breach(%q) = %q, want %q", output, got, want)
		}
	}
}
