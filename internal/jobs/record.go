package jobs

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
)

// A job's record is a set of locks whose keys start with Prefix and the job's ID, and whose values
// are JSON (see entry). A lock's value is immutable, so to update an entry, a writer acquires a
// detached lock with a new random suffix and then removes the older ones. The entry with the
// highest fencing token wins, except that a repeated restore always loses (see repeatOrigin).
//
//	state/UNIT/RANDOM       a shard's runs (unit 0 if not sharded), written by its holder
//	control/paused/RANDOM   pauses the job
//	control/resumed/RANDOM  lifts earlier pauses; ticks before it are skipped
//	control/trigger/RANDOM  requests one run of a cron job
//	control/retry/RANDOM    requests a retry that its process couldn't write to the state
//	bell                    held in shared mode by listeners, as a subscription to changes
//	alive/OWNER             a call's registration, released when its session expires
//	turn                    the scheduler lock, whose holder waits for the next cron tick
//	candidate/RANDOM        a process waiting to run a singleton

// Prefix is the common prefix of all keys in job records.
const Prefix = wire.RecordPrefix

// Hidden reports whether a listing or watch of the given prefix should omit key. Job records are
// hidden unless the caller asks for them explicitly, with a prefix that starts with [Prefix].
func Hidden(key, prefix string) bool {
	return strings.HasPrefix(key, Prefix) && !strings.HasPrefix(prefix, Prefix)
}

const (
	statePart   = "state/"
	controlPart = "control/"
	pausedPart  = controlPart + "paused/"
	resumedPart = controlPart + "resumed/"
	triggerPart = controlPart + "trigger/"
	retryPart   = controlPart + "retry/"
	// subscriptionPart is the key that listeners lock to subscribe to changes. Its value must stay the
	// same in all releases.
	subscriptionPart  = "bell"
	alivePart         = "alive/"
	schedulerLockPart = "turn"
	candidatePart     = "candidate/"

	hashMark = "#" // starts a hashed ID; never occurs in an escaped key
	maxID    = 256 // bytes; a longer key is hashed
	maxError = 256 // bytes of an error message; JSON escaping can make it six times longer
)

// Kind is the kind of a job.
type Kind string

// The kinds of jobs.
const (
	Singleton Kind = "singleton"
	Cron      Kind = "cron"
	Shards    Kind = "shards"
)

// Run describes one invocation of a job. Its fields mirror distlock.JobRun.
type Run struct {
	Process string    `json:"process"`
	Tick    time.Time `json:"tick,omitzero"`
	Started time.Time `json:"started"`
	Ended   time.Time `json:"ended,omitzero"`
	Err     string    `json:"error,omitempty"`
}

// The values of Run.Err for runs that returned no error of their own.
const (
	diedText     = "the process died or lost its session during the run"
	lostText     = "the job lost its lock during the run"
	panickedText = "the job panicked"
)

// unknownRun returns a placeholder for a tick that may or may not have run. Its Process is empty.
func unknownRun(tick, now time.Time, reason string) Run {
	return Run{Tick: tick, Started: now, Ended: now, Err: reason}
}

// header holds the fields common to every entry in a record.
type header struct {
	Kind Kind `json:"kind"`
	// Key is the job's key. It is only stored for long keys, which appear in the record's prefix as a
	// hash.
	Key    []byte `json:"key,omitempty"`
	Shards int    `json:"shards,omitempty"`
	Owner  string `json:"owner"` // random ID of the call that wrote the entry, or restoreOwner
}

// state describes the runs of a singleton, a cron job or one shard.
type state struct {
	Current Run `json:"current,omitzero"` // the run in progress; zero between runs
	// Stopping is set if the current run is still going stoppingDelay after it was cancelled, so that
	// losing its process afterwards isn't counted as a crash.
	Stopping bool      `json:"stopping,omitempty"`
	Panicked time.Time `json:"panicked,omitzero"` // when the current run panicked, if it did
	Last     Run       `json:"last,omitzero"`
	// TakenOver is set if the last run lost its lock or its process, and a later holder found it
	// unfinished. It isn't set if the run is known to have panicked.
	TakenOver bool      `json:"taken_over,omitempty"`
	LastOK    time.Time `json:"last_ok,omitzero"`
	Failures  int       `json:"failures,omitempty"`  // consecutive runs that failed
	Deaths    int       `json:"deaths,omitempty"`    // consecutive short runs that crashed
	NotBefore time.Time `json:"not_before,omitzero"` // when the crash backoff expires

	// CancelledBy describes what cancelled the current run, such as "PauseJob". It is set together
	// with Stopping.
	CancelledBy string `json:"cancelled_by,omitempty"`

	// cancelledByCaller is set if the application cancelled a singleton or shard that wasn't failing,
	// in which case this state is stored for a shorter time (cancelledLifetime). The field isn't
	// encoded.
	cancelledByCaller bool

	// The remaining fields are only used by cron jobs.
	From time.Time `json:"from,omitzero"` // ticks up to this time are no longer due
	// Planned is the tick that follows From in the writer's schedule. A process that computes a
	// different tick knows that the schedule has changed.
	Planned time.Time `json:"planned,omitzero"`
	Next    time.Time `json:"next,omitzero"` // the first tick that has not started
	Never   bool      `json:"never,omitempty"`
	Manual  bool      `json:"manual,omitempty"`
	Missed  time.Time `json:"missed,omitzero"`
	Retry   retry     `json:"retry,omitzero"`
	// Successor is the owner ID of the call that should rerun an interrupted tick, or "".
	Successor string `json:"heir,omitempty"`
	// Triggered is the fencing token of the last trigger entry that was handled.
	Triggered uint64 `json:"triggered,omitempty"`
	// Resumed is the fencing token of the last ResumeJob command that was handled. Handling a resume
	// means skipping the ticks that fell within the pause.
	Resumed   uint64    `json:"resumed,omitempty"`
	Inherited inherited `json:"inherited,omitzero"`
}

// entry is one of the locks that make up a job's record, with its value decoded.
type entry struct {
	header
	state
	// Rank is the priority of a call that is waiting to run a singleton or cron job. The call with the
	// highest rank is preferred for the singleton's next run, or for rerunning an interrupted tick.
	Rank int64 `json:"rank,omitempty"`
	// Origin is set when a pause entry is rewritten to keep it from expiring. It holds the original
	// entry's fencing token, so that the rewrite can't override a resume that followed the original.
	// A resume that repeats an unconfirmed one has it too (see wasResumedSince), and so does a
	// restored entry that is written again (see repeatOrigin).
	Origin uint64 `json:"origin,omitempty"`
	// Seniority is set if a pause or a trigger repeats one that is still in effect. It holds the first
	// one's fencing token, so that the job keeps its place in a full witness.
	Seniority uint64 `json:"seniority,omitempty"`

	// Schedule is a fingerprint of a RunCron call's schedule. It is only set in the entry that shows
	// that the call is alive (its registration).
	Schedule profile `json:"schedule,omitzero"`
	// Written is set if the entry was restored in a new cluster, and holds the time the original was
	// written.
	Written time.Time `json:"written,omitzero"`

	grant raftfsm.GrantInfo
	part  string // the lock's key without the record's prefix, such as "state/0/RANDOM"
}

func (e entry) written() time.Time { return cmp.Or(e.Written, time.UnixMicro(e.grant.Since).UTC()) }

// record holds a job's entries, sorted by fencing token.
type record []entry

// idOf returns the ID of the job with the given key. IDs never contain a slash.
func idOf(key string) (id string, hashed bool) {
	id = url.PathEscape(key)
	if len(id) <= maxID {
		return id, false
	}
	sum := sha256.Sum256([]byte(key))
	return hashMark + hex.EncodeToString(sum[:]), true
}

// parseRecords extracts the job records from grants, indexed by job key. It ignores other locks.
func parseRecords(grants []raftfsm.GrantInfo) map[string]record {
	records := map[string]record{}
	for _, g := range grants {
		var e entry
		if key, isEntry := e.parse(g); isEntry {
			records[key] = append(records[key], e)
		}
	}
	for _, r := range records {
		r.sort()
	}
	return records
}

// parse sets e to the entry in g, and returns the key of its job.
func (e *entry) parse(g raftfsm.GrantInfo) (key string, isEntry bool) {
	rest, ours := strings.CutPrefix(g.Key, Prefix)
	id, part, _ := strings.Cut(rest, "/")
	key, err := url.PathUnescape(id)
	if !ours || err != nil {
		return "", false
	}
	*e = entry{grant: g, part: part}
	if err := json.Unmarshal(g.Value, e); err != nil || e.Kind == "" {
		return "", false
	}
	if e.Origin == repeatOrigin && !e.Written.IsZero() {
		e.grant.Fence = repeatOrigin
	}
	if e.Key != nil {
		key = string(e.Key)
	}
	return key, true
}

func (r record) sort() {
	slices.SortFunc(r, func(a, b entry) int { return cmp.Compare(a.grant.Fence, b.grant.Fence) })
}

// exists reports whether r describes a job. The entry written by ResumeJob isn't enough, because
// that entry can outlive the job.
func (r record) exists() bool {
	return slices.ContainsFunc(r, func(e entry) bool { return !strings.HasPrefix(e.part, resumedPart) })
}

// all returns the entries whose keys within the record have the given prefix, such as "state/".
func (r record) all(part string) (found record) {
	for _, e := range r {
		if strings.HasPrefix(e.part, part) {
			found = append(found, e)
		}
	}
	return found
}

// latest returns the newest entry whose key within the record has the given prefix, or the zero
// entry if there is none.
func (r record) latest(part string) entry {
	for _, e := range slices.Backward(r) {
		if strings.HasPrefix(e.part, part) {
			return e
		}
	}
	return entry{}
}

// liveOwners returns the owner IDs of the job's calls whose sessions are alive. A call's session
// must be alive if it holds a lock that isn't detached, because such a lock is released with its
// session.
func (r record) liveOwners() map[string]bool {
	owners := map[string]bool{}
	for _, e := range r {
		if !e.grant.Detached {
			owners[e.Owner] = true
		}
	}
	return owners
}

// hasProcess reports whether some process runs the job or waits to run it.
func (r record) hasProcess() bool {
	return slices.ContainsFunc(r, func(e entry) bool { return !e.grant.Detached })
}

// isTriggered reports whether a requested run is still pending: it hasn't started or gone stale.
func (r record) isTriggered(now time.Time) bool {
	return r.latest(triggerPart).grant.Fence > r.latest(statePart).Triggered && !r.isTriggerStale(now)
}

// isTriggerStale reports whether the job has gone without a process for more than triggerTTL since
// it was triggered. Each write of the job's state proves that the job had a process at that time.
func (r record) isTriggerStale(now time.Time) bool {
	attendedSince := now
	for _, e := range r {
		if !e.grant.Detached && e.written().Before(attendedSince) {
			attendedSince = e.written()
		}
	}
	return attendedSince.Sub(latest(r.latest(triggerPart).written(), r.latest(statePart).written())) > triggerTTL
}

func (e entry) origin() uint64 { return cmp.Or(e.Origin, e.grant.Fence) }

// seniority returns the fencing token with which a pause or a trigger has first taken effect.
func (e entry) seniority() uint64 { return cmp.Or(e.Seniority, e.origin()) }

// resumed returns the fencing token of the latest resume, or 0 if there is none.
func (r record) resumed() uint64 { return r.latest(resumedPart).grant.Fence }

// wasResumedSince reports whether a pause has been lifted since the resume with the given fencing
// token. A repeat of that resume doesn't count.
func (r record) wasResumedSince(fence uint64) bool { return r.latest(resumedPart).origin() > fence }

// pause returns the latest pause entry that hasn't been followed by a resume.
func (r record) pause() (_ entry, paused bool) {
	for _, e := range slices.Backward(r.all(pausedPart)) {
		if e.origin() > r.resumed() {
			return e, true
		}
	}
	return entry{}, false
}

func (r record) paused() bool {
	_, paused := r.pause()
	return paused
}

// endRun records that the current run has finished, making it the last run, and updates the failure
// count. failure is "" if the run didn't fail.
func (s *state) endRun(kind Kind, now time.Time, failure string) {
	if len(failure) > maxError {
		failure = strings.ToValidUTF8(failure[:maxError], "") + "…"
	}
	if kind != Cron && now.Sub(s.Current.Started) >= steadyAfter {
		s.Failures = 0
	}
	s.Last = s.Current
	s.Current = Run{}
	s.Stopping = false
	s.CancelledBy = ""
	s.Panicked = time.Time{}
	s.Last.Ended = now
	s.Last.Err = failure
	s.TakenOver = false
	s.Failures++
	if failure == "" {
		s.Failures = 0
	}
}

// stateForNextHolder returns the state that the job's next holder should start from: the state
// stored in e, with any unfinished run marked as failed. The alive flag says whether the process
// that wrote e still has its session. The second result is true if the session was lost during a
// run that hadn't been cancelled.
func (e entry) stateForNextHolder(now time.Time, alive bool) (s state, died bool) {
	s = e.state
	if s.Current.Process == "" {
		return s, false
	}
	text := lostText
	died = !alive && !s.Stopping
	if now.Sub(s.Current.Started) >= steadyAfter {
		s.Deaths = 0
	}
	if died {
		s.Deaths++
		text = diedText
		s.NotBefore = now.Add(crashBackoff(s.Deaths))
	}
	if !s.Panicked.IsZero() {
		text = panickedText
		// The key has already stayed locked long enough since the panic, so skip the backoff.
		if now.Sub(s.Panicked) >= max(panicBackoff, crashBackoff(s.Deaths)) {
			s.NotBefore = time.Time{}
		}
	}
	s.endRun(e.Kind, now, text)
	s.TakenOver = e.Panicked.IsZero()
	return s, died
}

func latest(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}
