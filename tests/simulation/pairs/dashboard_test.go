//go:build long || slowbuild

package pairs_test

import (
	"time"

	"github.com/godistlock/distlock/internal/testkit/verdict"
)

// Each pair of events is also a scene for the dashboard, which must be green after the recovery.

// awaitGreen waits until the dashboard of the recovered fleet warns only of what is still true.
func (p *pairRun) awaitGreen() {
	if p.World.T.Failed() {
		return
	}
	// The spread of the votes is the slowest part of a recovery.
	for end := time.Now().Add(3 * time.Minute); ; p.Wait(lookEvery) {
		shown := verdict.Of(p.Replicas[0].Cluster())
		if shown.IsGreenBut(p.trueWarnings()...) {
			return
		}
		if time.Now().After(end) {
			p.World.Fatalf("after the recovery, the dashboard shows %v", shown)
		}
	}
}

// trueWarnings returns the IDs of the amber findings that the recovered fleet may have.
func (p *pairRun) trueWarnings() []string {
	// These tell of past harm for ten minutes. The scenes of package dashboard wait for their end.
	ids := []string{"lost", "witness-outage"}
	machines := make(map[string]bool)
	for _, r := range p.Replicas {
		machines[p.Host(r).Machine] = true
	}
	switch {
	case len(p.Replicas) < p.Plan.Voters:
		ids = append(ids, "voters", "one-left")
	case len(machines) < p.Plan.Voters:
		ids = append(ids, "one-machine")
	}
	return ids
}
