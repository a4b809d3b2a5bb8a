package dashboard

import (
	"strings"
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/dashboard/diagnose"
	"github.com/godistlock/distlock/internal/wire"
)

func TestTextOfAProcessThatStartsWhileTheWitnessIsDown(t *testing.T) {
	var o diagnose.Overview
	o.Witness.Error = "connection refused"
	const want = "Voters unknown. Witness unknown, no success yet."
	if got := votersText(o) + " " + witnessText(o); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestLatencyIsUnknownIfNoCallGotAnAnswer(t *testing.T) {
	var text strings.Builder
	calls := wire.CallStats{All: 20, NoResponse: 20}
	writeOverview(&text, diagnose.Diagnose(diagnose.Facts{Overview: diagnose.Overview{Proven: true}, Reports: &diagnose.Reports{Minute: calls}}))
	const want = "Median time: cluster unknown, queue unknown. 99th percentile: unknown, unknown."
	if !strings.Contains(text.String(), want) {
		t.Errorf("got\n%s\nwant %q in it", &text, want)
	}
}

// A restarted voter has no copy of the state either, so the warning can't assume a role.
func TestPartialListDoesNotCallTheProcessAClient(t *testing.T) {
	var text strings.Builder
	writeLastKnown(&text, diagnose.LastKnown{Stale: time.Now(), Partial: true})
	if got := text.String(); !strings.Contains(got, "incomplete") || strings.Contains(got, "is a client") {
		t.Errorf("got %q, want a warning that the list is incomplete, without a role", got)
	}
}
