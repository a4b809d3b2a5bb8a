package rules

import "time"

// This file decides when a new cluster, or one that resumes from its disks, may begin to grant
// locks. Wait.Next has every condition.
//
// A roll call dials all addresses of Peers and Discover. It passes if the results show that no
// other cluster grants locks now. The holders of an earlier cluster may still rely on theirs, for
// one SessionTTL. So a leader grants only after its roll calls have passed for that long.

const (
	// LoopbackGrace replaces the SessionTTL on loopback if all listed addresses answer. Every process
	// is listed there, so a holder would have answered and reported its locks.
	LoopbackGrace = 300 * time.Millisecond

	// lookupWait is how long a durable cluster that resumes waits for its first lookup.
	lookupWait = time.Second

	// pausedAfter is the time between two checks that shows a pause of the leader.
	pausedAfter = 5 * time.Second
)

// HasGracePeriod reports whether a new cluster begins with a grace period. A process on loopback
// without Peers needs none, because it can have no predecessor with other members. With a witness
// there is always one, because its end prepares the witness's record.
func HasGracePeriod(alone, loopback, hasWitness bool) bool {
	return !alone || !loopback || hasWitness
}

// LeaderState says whether a leader grants locks.
type LeaderState uint8

// The states of a leader. It returns to CallingRoll if a roll call fails before it grants.
const (
	CallingRoll    LeaderState = iota // another cluster may be granting locks
	AwaitingExpiry                    // no other cluster grants, but earlier locks may be held
	AwaitingRecord                    // the leader has yet to read how long those locks may last
	Granting
)

// Preparation is what a leader writes to its witness before its first grant. If that fails, it
// checks again.
type Preparation uint8

// The preparations.
const (
	NoPreparation Preparation = iota
	// CoverFences raises the fences above the ceiling, the record's bound for all granted fences, and
	// then the ceiling above the fences.
	CoverFences
	// AddWitness first replaces the very version of the record from which the wait was computed.
	// Another version may show a cluster that has run since.
	AddWitness
)

// Leader has the facts about a leader that grants no locks yet.
type Leader struct {
	Now, TermBegan time.Time

	IsNew           bool // the cluster has never granted
	Resumes         bool // the cluster is durable, and may have had no leader for any time
	HasPredecessors bool // the founders have belonged to an earlier cluster
	OnLoopback      bool // only this machine can reach this process
	Alone           bool // this process has no Peers and no Discover
	Roll            Roll

	LongestTTL time.Duration // the longest SessionTTL that a member announces
	HeldUntil  time.Time     // when the locks end that other clusters have reported, or zero

	HasWitness      bool // this process has a Config.Witness
	SomeLackWitness bool // a member that may vote has no Config.Witness
	Witnessed       bool // the cluster has committed the witness
	// CleanStart means that this process has founded the cluster over a missing record or a clean
	// end, so no recorded cluster has left a lock behind.
	CleanStart  bool
	RecordInUse bool          // the record names a cluster that has not ended
	RecordIsOwn bool          // the record belongs to this cluster
	RecordTTL   time.Duration // the SessionTTL in the record, or 0
}

// MustWait reports whether the term of l begins with a Wait. A witness has kept other clusters from
// starting while a durable one was down.
func (l Leader) MustWait() bool { return l.IsNew || l.Resumes && !l.Witnessed }

// Wait is what a leader remembers from one check to the next. It begins as the zero value.
type Wait struct {
	CheckedAt   time.Time
	PassedSince time.Time     // since when all roll calls have passed; zero if the last has failed
	LongestTTL  time.Duration // the longest SessionTTL that the wait must outlast
}

// Delay is the result of Wait.Next.
type Delay struct {
	State       LeaderState
	Obstacle    Obstacle    // for CallingRoll
	StartsOver  bool        // for CallingRoll: all answers so far are too old
	End         time.Time   // for AwaitingExpiry
	Preparation Preparation // for Granting
}

// Next applies the latest facts to w.
func (w Wait) Next(l Leader) (Wait, Delay) {
	wasPaused := !w.CheckedAt.IsZero() && l.Now.Sub(w.CheckedAt) > pausedAfter
	w.CheckedAt = l.Now
	if wasPaused { // another cluster may have granted meanwhile
		w.PassedSince = time.Time{}
		return w, Delay{State: CallingRoll, StartsOver: true}
	}
	if l.Witnessed { // the record decides in place of the roll call
		l.Roll = Roll{Fresh: true}
	}
	roll := l.Roll
	var passed bool
	if l.IsNew {
		passed = roll.Passed()
		w.LongestTTL = max(w.LongestTTL, l.LongestTTL)
	} else {
		// A durable cluster needs only its majority, so silent addresses and lookups do not stop it.
		roll.ReformConfirmed = true
		lookedUp := roll.Fresh || l.Now.Sub(l.TermBegan) >= lookupWait
		passed = len(roll.Foreign()) == 0 && !roll.IsPending() && lookedUp
		if len(roll.Foreign()) > 0 { // only then may locks exist that this cluster does not know
			w.LongestTTL = l.LongestTTL
		}
	}
	if !passed {
		// A new address delays the end until it answers, but does not restart the wait.
		if !roll.withoutPending().Passed() {
			w.PassedSince = time.Time{}
		}
		return w, Delay{State: CallingRoll, Obstacle: roll.Obstacle()}
	}
	if w.PassedSince.IsZero() {
		w.PassedSince = l.Now
	}
	if end := w.end(l); end.After(l.Now) {
		return w, Delay{State: AwaitingExpiry, End: end}
	}
	if l.preparation() == CoverFences && !l.RecordIsOwn { // its lease comes from an earlier leader
		return w, Delay{State: AwaitingRecord}
	}
	return w, Delay{State: Granting, Preparation: l.preparation()}
}

func (l Leader) preparation() Preparation {
	switch {
	case !l.IsNew, !l.HasWitness:
		return NoPreparation
	case l.Witnessed:
		return CoverFences
	case l.SomeLackWitness:
		return NoPreparation
	}
	return AddWitness
}

// end returns when all locks of other clusters have expired.
func (w Wait) end(l Leader) time.Time {
	var length time.Duration
	switch {
	case !l.IsNew:
		length = w.LongestTTL
	case l.CleanStart && l.Alone: // with Peers, a cluster may have run without the witness since
		return w.PassedSince
	case l.Witnessed && l.RecordInUse:
		// HeldUntil does not count, because the handshakes of a replaced cluster may report locks for
		// ever. The record bounds those locks.
		return w.PassedSince.Add(l.RecordTTL)
	case l.isFirstOnLoopback():
		length = LoopbackGrace
	default:
		length = max(w.LongestTTL, l.RecordTTL)
	}
	if end := w.PassedSince.Add(length); !l.HeldUntil.After(end) {
		return end
	}
	return l.HeldUntil
}

// isFirstOnLoopback reports whether all processes answer, and none knows of an earlier cluster.
func (l Leader) isFirstOnLoopback() bool {
	knowsEarlierCluster := l.RecordInUse || l.HasPredecessors || !l.HeldUntil.IsZero()
	return l.OnLoopback && l.Roll.AllPresent() && !knowsEarlierCluster
}

// FencesLag reports whether lastFence is more than maxLag behind wall, the leader's clock. The
// leader raises its fences then, so that it overtakes those of a cluster that it has never met.
func FencesLag(lastFence uint64, wall time.Time, maxLag time.Duration) bool {
	limit := wall.Add(-maxLag).UnixMicro()
	return limit > 0 && lastFence <= uint64(limit)
}
