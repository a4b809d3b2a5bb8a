package diagnose

import (
	"slices"

	"github.com/godistlock/distlock/internal/formation/advice"
)

// This file explains how long a job's pause lasts, and reports pauses that were lost.

// LostPausesFor is how long a process reports the pauses that it couldn't pass on to a new cluster.
const LostPausesFor = lostFor

// PausesAfterReform warns an operator before a reform. page.js uses the same words.
const PausesAfterReform = "Paused jobs start again, unless the witness has saved the pause. Without a witness, a voter or standby that has kept running must know of it."

// pauseLasts says which restarts a pause survives in this setup.
func (v *Facts) pauseLasts() string {
	switch {
	case v.Durable:
		return "The pause is stored on disk, so it survives restarts. It can be lost in a Reform."
	case v.Witness.InUse && v.OmittedJobs > 0:
		return "The witness is full, so the pause may be lost if most voters stop."
	case v.Witness.InUse:
		return "The pause is stored in the witness, so it survives restarts."
	}
	return "This cluster has neither a DataDir nor a witness, so the pause is lost if all voters and standbys stop."
}

func (v *Facts) lostPauses() {
	var names []string
	for _, key := range slices.Compact(slices.Sorted(slices.Values(v.LostPauses))) {
		names = append(names, KeyText(key))
	}
	if n := len(names); n > 0 {
		v.warn(plural(n, "a job is", "some jobs are")+" no longer paused", Finding{
			ID:   "pauses-lost",
			Text: plural(n, "Job ", "Jobs ") + advice.Names(names) + plural(n, " was", " were") + " paused in the previous cluster, but not in this one.",
			Help: "Pause " + plural(n, "it", "them") + " again if necessary, and check what has run since. This finding clears after ten minutes.",
		})
	}
}
