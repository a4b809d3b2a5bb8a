package diagnose

import (
	"fmt"
	"time"
)

// This file has the findings about detached locks and cooldowns that the cluster can't store.

// RefusalsFor is how long a finding stays after the last refused lock.
const RefusalsFor = 10 * time.Minute

// UnknownHolders is the only name in Overview.Gone if the cluster is waiting for detached locks
// that it doesn't know. An operator confirms with it that the work under those locks has stopped.
const UnknownHolders = "unknown-holders"

func (v *Facts) unknownLocks() {
	if v.UnknownLocks == "" {
		return
	}
	v.alarm(noLocks, Finding{ID: "missing-page", Text: "The new cluster can't tell which keys are held, or which jobs are paused.", Help: sentence(v.UnknownLocks)})
	if len(v.Gone) == 0 { // missing processes come first
		v.Gone = []string{UnknownHolders}
	}
}

func (v *Facts) refusedLock() {
	if v.RefusedLock == 0 {
		return
	}
	v.alarmBut("long detached locks and cooldowns are refused", Finding{
		ID: "long-lock-refused",
		Text: fmt.Sprintf("A call or job asked for a detached lock or cooldown of %v. It failed with ErrInvalid, "+
			"unless it is a job whose process has a Witness or a DataDir, which waits for all voters to have one. "+
			"This cluster stores nothing, so the next one would forget such a lock after SessionTTL.", v.RefusedLock),
		Help: "Give the cluster a Witness or a DataDir, or keep Detached plus Cooldown within SessionTTL.",
	})
}

func (v *Facts) noRoom() {
	if v.NoRoom == "" {
		return
	}
	v.alarmBut("the witness has no room for long detached locks and cooldowns", Finding{
		ID:   "witness-full",
		Text: "A long detached lock or cooldown failed with ErrLimit, because " + v.NoRoom + ".",
		Help: "On Kubernetes, add more pages to the Role, or raise the quota if one is named above. In a database, allow the rows GROUP.locks-N. " +
			"Otherwise hold fewer such locks, or set a DataDir.",
	})
}

func (v *Facts) pagesRefused() {
	if v.PagesRefusal == "" {
		return
	}
	v.inform(Finding{
		ID:   "witness-pages",
		Text: "The cluster may not use the witness's pages, so it can hold only about 15 long detached locks and cooldowns.",
		Help: "Add the pages' names to the Role, as in examples/kubernetes/locks.yaml. " + sentence(v.PagesRefusal),
	})
}
