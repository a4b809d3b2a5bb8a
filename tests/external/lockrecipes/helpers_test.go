package lockrecipes

import (
	"errors"
	"testing"
)

func wantErr(t *testing.T, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Fatalf("got the error %v, want %v", got, want)
	}
}

// inEachProcess calls f for the processes 0 to 2 at the same time. All calls must succeed.
func inEachProcess(t *testing.T, f func(i int) error) {
	t.Helper()
	results := make(chan error)
	for i := range 3 {
		go func() { results <- f(i) }()
	}
	wantErr(t, errors.Join(<-results, <-results, <-results), nil)
}
