package backend

import (
	"cmp"
	"fmt"
	"slices"
	"sort"
	"sync"
	"time"

	"github.com/godistlock/distlock/internal/dashboard/diagnose"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
)

const (
	// The dashboard's graphs cover 15 minutes: maxSamples samples, taken one step apart.
	step       = 5 * time.Second
	maxSamples = 180

	maxEvents  = 256
	maxExpired = 16
	// maxRoutine limits how many starts and clean exits of NoVote processes the history keeps. Two is
	// enough for the latest start and exit.
	maxRoutine = 2
)

// A ring keeps the latest items. It takes no memory until it is used.
type ring[T any] struct {
	items  []T
	oldest int
}

func (r *ring[T]) add(item T, limit int) {
	if len(r.items) < limit {
		r.items = append(r.items, item)
		return
	}
	r.items[r.oldest] = item
	r.oldest = (r.oldest + 1) % limit
}

// list returns a copy of the items, the oldest first.
func (r *ring[T]) list() []T { return slices.Concat(r.items[r.oldest:], r.items[:r.oldest]) }

// A sample is one data point in the dashboard's graphs, covering five seconds.
type sample struct{ grants, waiters, gaveUp uint32 }

// history holds the graph samples and events that this process has recorded.
type history struct {
	mu      sync.Mutex // guards the fields below
	samples ring[sample]
	events  ring[diagnose.Note]
	// routine holds the starts and clean exits of NoVote processes. They are kept separately because
	// they could crowd out all other events.
	routine ring[diagnose.Note]
	// expired holds the events for sessions that expired while holding locks. This second copy keeps
	// newer events from evicting them while the dashboard still reports the lost locks.
	expired     ring[diagnose.Note]
	opened      time.Time // when the cluster formed
	replaced    time.Time // when a new cluster last took over, losing all ordinary locks
	reformed    time.Time // when this process last took part in a reform
	voters      int
	votersSince time.Time // when the number of voters last changed
	// failed holds the time of the failure event of each member that is still down, by name.
	failed map[string]time.Time
	// suspects holds when each member that isn't alive first missed a probe, on the system clock.
	suspects map[string]time.Time

	// cluster and index identify the last Raft log entry whose events were recorded.
	cluster wire.UUID
	index   uint64
}

func (r *history) add(events ...diagnose.Note) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, e := range events {
		r.events.add(e, maxEvents)
	}
}

func (r *history) addReform(e diagnose.Note) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.reformed = e.At
	r.events.add(e, maxEvents)
}

func (r *history) reformedAt() time.Time {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.reformed
}

func (r *history) addRoutine(e diagnose.Note) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.routine.add(e, maxRoutine)
}

func (r *history) addSamples(s sample, steps int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for range min(steps, maxSamples) {
		r.samples.add(s, maxSamples)
	}
}

// setVoters records the current number of voters.
func (r *history) setVoters(n int, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if n != r.voters {
		r.voters, r.votersSince = n, now
	}
}

func (r *history) openedAt() time.Time {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.opened
}

// markReplacement records that the given cluster replaced an earlier one, whose ordinary locks were
// all lost. It is idempotent.
func (r *history) markReplacement(cluster wire.UUID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if cluster == r.cluster && r.opened.After(r.replaced) {
		r.replaced = r.opened
		r.events.add(diagnose.Note{At: r.opened, Level: diagnose.Warn, Text: "a new cluster took over; all ordinary locks were lost"}, maxEvents)
	}
}

// addTo copies the history to v.
func (r *history) addTo(v *diagnose.Facts) {
	r.mu.Lock()
	defer r.mu.Unlock()
	samples := r.samples.list()
	v.Events = append(r.events.list(), r.routine.list()...)
	v.Expired = r.expired.list()
	v.Replaced = r.replaced
	v.VotersSince = cmp.Or(r.votersSince, v.At)
	sort.SliceStable(v.Events, func(i, j int) bool { return v.Events[i].At.Before(v.Events[j].At) })
	slices.Reverse(v.Events)
	h := &v.History
	for _, s := range samples {
		h.Grants = append(h.Grants, s.grants)
		h.Waiters = append(h.Waiters, s.waiters)
		h.GaveUp = append(h.GaveUp, s.gaveUp)
	}
}

// RecordResult adds the events of an applied log entry to the history. It does not block.
func (b *Backend) RecordResult(res *raftfsm.Result) {
	b.history.addResult(b.formation.raftClusterID(), res)
}

func (r *history) addResult(cluster wire.UUID, res *raftfsm.Result) {
	r.mu.Lock()
	defer r.mu.Unlock()
	// Skip entries that were already recorded, since a restarted replica applies its log again.
	if cluster == r.cluster && res.Index <= r.index {
		return
	}
	if cluster != r.cluster {
		r.opened = time.Time{}
	}
	r.cluster = cluster
	r.index = res.Index
	at := time.UnixMicro(res.Wall)
	if res.Opened {
		r.opened = at
		r.events.add(diagnose.Note{At: at, Level: diagnose.Info, Text: "cluster opened"}, maxEvents)
	}
	for _, n := range res.Notices {
		// Jobs routinely force-unlock their own bookkeeping locks, so that isn't worth an event.
		if n.Kind == raftfsm.LockForced && isRecord(n.Key) {
			continue
		}
		e := diagnose.Note{At: at, Level: diagnose.Warn, Text: noticeText(n), Member: n.Member}
		switch n.Kind {
		case raftfsm.SessionClosed:
			if n.Locks == 0 { // gossip already reports that the process left
				continue
			}
			e.Level = diagnose.Info
		case raftfsm.SessionExpired, raftfsm.SessionDead:
			if n.Locks == 0 {
				e.Level = diagnose.Info
			} else {
				r.expired.add(e, maxExpired)
			}
		}
		r.events.add(e, maxEvents)
	}
}

var sessionEnds = map[raftfsm.NoticeKind]string{
	raftfsm.SessionClosed: "closed", raftfsm.SessionExpired: "expired", raftfsm.SessionDead: "expired on restart",
}

func noticeText(n raftfsm.Notice) string {
	if n.Kind == raftfsm.LockForced {
		others := forcedKeysText(diagnose.Holder{OtherKeys: otherKeys(n.Keys, n.Key)})
		return fmt.Sprintf("lock %s force-unlocked%s; holder was %s (requested on %s)", diagnose.KeyText(n.Key), others, cmp.Or(n.Member, "unknown"), n.By)
	}
	locks := diagnose.Count(n.Locks, "lock", "locks")
	if n.Locks == raftfsm.MaxCounted {
		locks = "at least " + locks
	}
	return fmt.Sprintf("session of %s %s; %s released", n.Member, sessionEnds[n.Kind], locks)
}
