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

// The record of a job is a set of locks whose keys begin with Prefix and the job's ID. Their values
// are JSON (see entry). A lock's value cannot change, so a writer takes a detached lock with a new
// token and then removes the older ones. The entry with the greatest fence counts.
//
//	state/UNIT/TOKEN       the runs of one shard, or with unit 0 of the job; its holder writes it
//	control/paused/TOKEN   pauses the job
//	control/resumed/TOKEN  ends earlier pauses; ticks before it are not made up
//	control/trigger/TOKEN  asks for one run of a cron job
//	control/retry/TOKEN    asks for a retry that its process could not write into the state
//	bell                   shared by the listeners, as their subscription to changes
//	alive/OWNER            the registration of a call, which ends with its session
//	turn                   its holder waits for the next tick of a cron job
//	candidate/TOKEN        a process that waits to run a singleton

// Prefix begins the key of every lock in the record of a job.
const Prefix = wire.RecordPrefix

// Hidden reports whether a listing or a watch of prefix leaves out key. Only a prefix that begins
// with Prefix shows the records.
func Hidden(key, prefix string) bool {
	return strings.HasPrefix(key, Prefix) && !strings.HasPrefix(prefix, Prefix)
}

const (
	statePart        = "state/"
	controlPart      = "control/"
	pausedPart       = controlPart + "paused/"
	resumedPart      = controlPart + "resumed/"
	triggerPart      = controlPart + "trigger/"
	retryPart        = controlPart + "retry/"
	subscriptionPart = "bell" // the processes of all releases must use the same key
	alivePart        = "alive/"
	turnPart         = "turn"
	candidatePart    = "candidate/"

	hashMark = "#" // begins an ID that is a hash; an escaped key never has it
	maxID    = 256 // bytes; a longer key is hashed
	maxError = 256 // bytes of an error's text; JSON needs up to six times as many
)

// Kind is the kind of a job.
type Kind string

// The kinds of jobs.
const (
	Singleton Kind = "singleton"
	Cron      Kind = "cron"
	Shards    Kind = "shards"
)

// Run is one call of a job. It has the fields of distlock.JobRun.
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

// unknownRun stands for a tick of which nobody knows whether it has run. It has no process.
func unknownRun(tick, now time.Time, reason string) Run {
	return Run{Tick: tick, Started: now, Ended: now, Err: reason}
}

// header is the part of an entry that every lock of a record has.
type header struct {
	Kind   Kind   `json:"kind"`
	Key    []byte `json:"key,omitempty"` // only if the ID is a hash
	Shards int    `json:"shards,omitempty"`
	Owner  string `json:"owner"` // a token of the call that has written the entry
}

// state describes the runs of a singleton, a cron job or one shard.
type state struct {
	Current   Run       `json:"current,omitzero"`   // zero between runs
	Stopping  bool      `json:"stopping,omitempty"` // Current is cancelled, so it causes no death
	Panicked  time.Time `json:"panicked,omitzero"`  // when Current panicked
	Last      Run       `json:"last,omitzero"`
	TakenOver bool      `json:"taken_over,omitempty"` // Last lost its lock or its process
	LastOK    time.Time `json:"last_ok,omitzero"`
	Failures  int       `json:"failures,omitempty"`  // consecutive runs that failed
	Deaths    int       `json:"deaths,omitempty"`    // consecutive short runs whose process died
	NotBefore time.Time `json:"not_before,omitzero"` // the end of the pause after a death

	CancelledBy string `json:"cancelled_by,omitempty"` // set with Stopping; see canceller

	cancelledByCaller bool // the caller has cancelled the job; not stored

	// Only for cron jobs.
	From      time.Time `json:"from,omitzero"`    // no tick up to this time is due any more
	Planned   time.Time `json:"planned,omitzero"` // the tick after From; it shows a new schedule
	Next      time.Time `json:"next,omitzero"`    // the first tick that has not started
	Never     bool      `json:"never,omitempty"`
	Manual    bool      `json:"manual,omitempty"`
	Missed    time.Time `json:"missed,omitzero"`
	Retry     retry     `json:"retry,omitzero"`
	Heir      string    `json:"heir,omitempty"`      // the call that should repeat an interrupted run
	Triggered uint64    `json:"triggered,omitempty"` // fence of the last trigger that has run
	Resumed   uint64    `json:"resumed,omitempty"`   // fence of the last resume that From includes
	Inherited inherited `json:"inherited,omitzero"`
}

// entry is one lock of a record.
type entry struct {
	header
	state
	// Rank is set in a singleton's candidate and in a cron job's registration. The call with the
	// greatest one is preferred for the next run of the singleton, or for a repeated tick.
	Rank int64 `json:"rank,omitempty"`
	// Origin is set in a pause that was written again. It is the fence of the first copy, which tells
	// whether a resume came later.
	Origin uint64 `json:"origin,omitempty"`

	Schedule profile `json:"schedule,omitzero"` // set only in the registration of a cron job
	// Written is set in an entry that was restored in a new cluster. It is the time of the original.
	Written time.Time `json:"written,omitzero"`

	grant raftfsm.GrantInfo
	part  string // the key after the ID
}

func (e entry) written() time.Time { return cmp.Or(e.Written, time.UnixMicro(e.grant.Since).UTC()) }

// record holds entries of one job, in the order of their fences.
type record []entry

// idOf returns the ID of the job with this key. An ID has no slash.
func idOf(key string) (id string, hashed bool) {
	id = url.PathEscape(key)
	if len(id) <= maxID {
		return id, false
	}
	sum := sha256.Sum256([]byte(key))
	return hashMark + hex.EncodeToString(sum[:]), true
}

// parseRecords returns the records among grants, by the keys of their jobs. It skips other locks.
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
	if e.Key != nil {
		key = string(e.Key)
	}
	return key, true
}

func (r record) sort() {
	slices.SortFunc(r, func(a, b entry) int { return cmp.Compare(a.grant.Fence, b.grant.Fence) })
}

// exists reports whether r describes a job. A resume can outlast the job that it has resumed.
func (r record) exists() bool {
	return slices.ContainsFunc(r, func(e entry) bool { return !strings.HasPrefix(e.part, resumedPart) })
}

// all returns the entries of one part.
func (r record) all(part string) (found record) {
	for _, e := range r {
		if strings.HasPrefix(e.part, part) {
			found = append(found, e)
		}
	}
	return found
}

// latest returns the entry of part that counts, or the zero entry.
func (r record) latest(part string) entry {
	for _, e := range slices.Backward(r) {
		if strings.HasPrefix(e.part, part) {
			return e
		}
	}
	return entry{}
}

// liveOwners returns the owners that hold a lock which ends with their session.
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

// isTriggered reports whether a requested run has not started, and is still to be expected.
func (r record) isTriggered(now time.Time) bool {
	return r.latest(triggerPart).grant.Fence > r.latest(statePart).Triggered && !r.isTriggerStale(now)
}

// isTriggerStale reports whether the job has been without a process for more than triggerTTL
// since its trigger. The time of the state shows that a process was there.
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

// resumed returns the fence of the last resume, or 0.
func (r record) resumed() uint64 { return r.latest(resumedPart).grant.Fence }

// pause returns the latest entry of a pause that no resume has followed.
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

// end moves Current to Last. failure is "" if the run has not failed.
func (s *state) end(kind Kind, now time.Time, failure string) {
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

// stateForNextHolder returns the state of e, given that its writer runs the job no longer. died
// reports that the writer's session ended during a run that nobody had cancelled.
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
		s.NotBefore = now.Add(deathPause(s.Deaths))
	}
	if !s.Panicked.IsZero() {
		text = panickedText
		// No further pause is needed, because the key has stayed locked for long enough since the panic.
		if now.Sub(s.Panicked) >= max(panicPause, deathPause(s.Deaths)) {
			s.NotBefore = time.Time{}
		}
	}
	s.end(e.Kind, now, text)
	s.TakenOver = e.Panicked.IsZero()
	return s, died
}

func latest(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}
