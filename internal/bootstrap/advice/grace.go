package advice

import (
	"cmp"
	"errors"

	"github.com/godistlock/distlock/internal/bootstrap/rules"
	"github.com/godistlock/distlock/internal/wire"
)

// GraceUnknown is the state of a process whose leader has not said yet whether it grants locks.
const GraceUnknown = "this process is asking the leader whether the cluster grants locks"

// Delay says why the leader l grants no locks yet. witnessFailure may be nil.
func Delay(l rules.Leader, d rules.Delay, c Clock, witnessFailure error) string {
	text := wire.GracePeriodText
	if !l.IsNew {
		text = wire.NotResumedText
	}
	switch {
	case d.State == rules.AwaitingExpiry:
		return text + "; the wait ends at " + c.text(d.End) + ", once any locks from a previous cluster have expired"
	case d.State == rules.AwaitingRecord:
		return DelayByWitness(cmp.Or(witnessFailure, errors.New("the leader has not yet read the witness")))
	case d.Obstacle == rules.NoObstacle:
		return text + ": its leader is checking the listed addresses for another cluster"
	}
	return text + ": " + Obstacle(d.Obstacle, l.Roll, l.Now.Sub(l.TermBegan))
}

// DelayByWitness says that the grace period goes on, because err keeps the leader from writing the
// record of the witness.
func DelayByWitness(err error) string { return wire.GracePeriodText + ": " + err.Error() }

const preventSplit = "; to prevent another split, check Peers, Expect and Witness, and that no other service has this Group"

// Meeting says what follows from a meeting of the own cluster with another one.
func Meeting(own, other rules.Summary) string {
	outcome := "this cluster is dissolving, and its processes will join the other one"
	switch {
	case other.EndsFor(own):
		outcome = "the other cluster is dissolving, and its processes will join this one"
	case own.Granted:
		outcome = "this cluster is dissolving, all its locks are lost, and its processes will join the other one"
	}
	switch {
	case own.BothMayHaveGranted(other):
		outcome += "; a lock may have had two holders, so check any data written without a fencing token" + preventSplit
	case own.LoserHasGranted(other):
		outcome += preventSplit
	default:
		outcome += "; no action is needed, because the dissolving cluster never granted a lock"
	}
	return "two clusters of one group have met: " + outcome
}
