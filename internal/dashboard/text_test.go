package dashboard

import (
	"testing"

	"github.com/godistlock/distlock/internal/dashboard/diagnose"
)

func TestTextOfAProcessThatStartsWhileTheWitnessIsDown(t *testing.T) {
	var o diagnose.Overview
	o.Witness.Error = "connection refused"
	const want = "Voters unknown. Witness unknown, no success yet."
	if got := votersText(o) + " " + witnessText(o); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
