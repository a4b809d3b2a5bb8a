package wire

import "testing"

// The texts are written out, because released leaders send them.
func TestClusterWaits(t *testing.T) {
	const grace = "this cluster is new and grants no locks yet"
	refused := func(text string) Outcome { return Outcome{Kind: OutFailed, Code: CodeHeld, Text: text} }
	for o, want := range map[Outcome]bool{
		refused(grace): true,
		refused(grace + "; the wait ends at 10:00:00 UTC"):    true,
		refused("the cluster in DataDir does not resume yet"): true,
		{Kind: OutQueued, Code: CodeNotOpen}:                  true,
		{Kind: OutQueued, Text: grace}:                        true,
		{Kind: OutQueued, Text: `"k": ` + grace}:              true,

		refused(`held by "` + grace + `" (fence 1)`):              false,
		refused(`"` + grace + `": held detached (fence 1)`):       false,
		refused("in cooldown after a holder was lost, 0 waiting"): false,
		{Kind: OutQueued, Text: "kept for older requests"}:        false,
		{Kind: OutGranted}: false,
	} {
		if got := o.ClusterWaits(); got != want {
			t.Errorf("%+v: got %v", o, got)
		}
	}
}
