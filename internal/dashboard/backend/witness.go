package backend

import (
	"time"

	"github.com/godistlock/distlock/internal/dashboard/diagnose"
	"github.com/godistlock/distlock/internal/gossip"
)

// This file remembers that the cluster has paused for its witness. Afterwards nothing else shows
// that, and the sessions that have expired look like those of killed processes.

// witnessWatch is what the recorder knows of the witness. Each voter and standby keeps it, because
// any of them may lead after the pause.
type witnessWatch struct {
	hadLease, failed bool      // at the last look
	pausedAt         time.Time // zero unless the cluster pauses
}

// recordWitness records the start and the end of a pause.
func (r *recorder) recordWitness(now time.Time) {
	w := r.bootstrap.witness()
	was := r.witness
	hasLease := w.LeaseLeft > 0
	fails := w.Error != ""
	r.witness.hadLease, r.witness.failed = hasLease, fails

	// Without Raft's leader the lease ends too, but then the witness is not the cause.
	leader, _ := r.bootstrap.raftLeader()
	leaseHasEnded := w.InUse && was.hadLease && !hasLease
	witnessIsCause := !leader.IsZero() && (fails || was.failed)
	switch {
	case leaseHasEnded && witnessIsCause:
		r.witness.pausedAt = now
		r.history.add(diagnose.Note{At: r.onWall(now), Level: diagnose.Warn, Text: "the witness is failing, and the lease has expired"})
	case hasLease && !was.pausedAt.IsZero():
		r.witness.pausedAt = time.Time{}
		r.witnessOutage.Store(&diagnose.WitnessOutage{From: r.onWall(was.pausedAt), To: r.onWall(now)})
		text := "the witness has recovered (" + diagnose.Age(now.Sub(was.pausedAt)) + " without a lease)"
		r.history.add(diagnose.Note{At: r.onWall(now), Level: diagnose.Info, Text: text})
	}
}

// addWitnessProblems adds m to the lists of the problems that it has with the witness.
func addWitnessProblems(v *diagnose.Facts, m gossip.Member) {
	if m.Voter && m.WitnessDown {
		v.WitnessDown = append(v.WitnessDown, m.Name)
	}
	// Each new process is unverified for a moment. That lasts only while calls of the witness fail.
	callsFail := m.WitnessDown || v.Witness.Error != ""
	// A server has joined before the cluster took the witness into use, and keeps its role.
	isServer := m.Voter || m.Standby
	if m.Unverified && callsFail && !isServer {
		v.AwaitProof = append(v.AwaitProof, m.Name)
	}
}
