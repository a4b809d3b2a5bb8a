package dashboard

import (
	"strings"
	"testing"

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
