package diagnose

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/godistlock/distlock/internal/wire"
)

// This file judges what the callers of Lock suffer. A refused TryLock is an answer, not a failure.

const (
	// MinCalls is the smallest number of calls that has a meaningful median.
	MinCalls = 10

	minFailed  = 5 // fewer are bad luck
	minRefused = 10

	warnPercent = 1 // of the calls fail
	badPercent  = 25

	// A median above slowCluster is normal between regions, so it must also be slowFactor times the
	// usual one. A median above verySlowCluster is slow anywhere.
	slowCluster     = 100 * time.Millisecond
	slowFactor      = 3
	verySlowCluster = 300 * time.Millisecond
	slowQueue       = time.Second // for a tenth of the grants

	minCrowded    = 3               // a restarted candidate can meet its own name once or twice
	watchedFor    = 2 * time.Minute // bridges a change of the holder, or of the leader
	refusingAfter = time.Minute     // longer than a request holds a lock
	manyForgotten = 10              // a program may keep a few locks for its whole life

	maxWorstKeys = 10
)

// Calls describes the lock calls of all processes in the last minute, without those of jobs and the
// polls of elections.
type Calls struct {
	All     int     `json:"all"`
	Failed  int     `json:"failed"`
	Cluster Latency `json:"cluster"` // until the leader's first answer
	Queue   Latency `json:"queue"`   // from then until the grant
}

// Latency describes one part of the time of lock calls, in milliseconds.
type Latency struct {
	Median float64 `json:"median_ms"`
	P99    float64 `json:"p99_ms"`
}

// WorstKey describes the calls that found one key held in the last hour.
type WorstKey struct {
	Key       string    `json:"key"`
	KeyBase64 []byte    `json:"key_base64,omitempty"` // only if the key is not valid UTF-8
	GaveUp    int       `json:"gave_up"`
	Refused   int       `json:"refused"` // calls of TryLock
	Longest   float64   `json:"longest_wait_ms"`
	Last      time.Time `json:"last"`
	Election  bool      `json:"election,omitempty"`
}

// Reports is the sum of what the processes have reported to the leader.
type Reports struct {
	Minute wire.Tally
	Hour   []ReportedKey // the worst first
	Usual  time.Duration // the median time in the cluster in the best minute; 0 if not known

	Forgotten       int
	OldestForgotten []HeldKey // at most one of each process
}

// ReportedKey is a key that callers found held.
type ReportedKey struct {
	wire.KeyCalls
	Holder Holder `json:",omitzero"` // set if the key has exactly one now
}

// HeldKey is a key with one of its holders.
type HeldKey struct {
	Key    []byte
	Holder Holder
}

// NoteForgotten adds the n forgotten locks of one process.
func (r *Reports) NoteForgotten(n int, oldest HeldKey) {
	r.Forgotten += n
	r.OldestForgotten = append(r.OldestForgotten, oldest)
	slices.SortFunc(r.OldestForgotten, func(a, b HeldKey) int { return cmp.Compare(a.Holder.Fence, b.Holder.Fence) })
	r.OldestForgotten = r.OldestForgotten[:min(len(r.OldestForgotten), maxStuck)]
}

// IsElection reports whether processes use key to elect one of them. r may be nil.
func (r *Reports) IsElection(key string) bool {
	return r != nil && slices.ContainsFunc(r.Hour, func(k ReportedKey) bool { return string(k.Key) == key && k.isElection() })
}

// isElection reports whether the holder watches its lock, and each other process asks for it in one
// loop. A leak fails the first condition. Work that hangs fails the second, because requests
// overlap, reach the holder's process too, or come only once.
func (k ReportedKey) isElection() bool {
	isWatched := k.Last.Sub(k.Watched) < watchedFor
	isPolled := k.Repeated > 0 && 3*k.Repeated >= k.GaveUp+k.Refused
	return isWatched && isPolled && k.Crowded < minCrowded
}

// withoutPolls returns the calls of the last minute, without those that an election turned away.
func (r *Reports) withoutPolls() wire.Tally {
	c := r.Minute
	c.Keys = nil
	for _, k := range r.Minute.Keys {
		if r.IsElection(string(k.Key)) {
			c.All -= k.GaveUp + k.Refused
			c.GaveUp -= k.GaveUp
		} else {
			c.Keys = append(c.Keys, k)
		}
	}
	return c
}

// callers sets Calls and WorstKeys, and adds their findings.
func (v *Facts) callers() {
	if v.Reports == nil {
		return
	}
	c := v.Reports.withoutPolls()
	v.Calls = &Calls{All: c.All, Failed: c.GaveUp + c.NoAnswer + c.Rejected, Cluster: latencyOf(&c.Cluster), Queue: latencyOf(&c.Queue)}
	v.WorstKeys = v.Reports.worstKeys()
	v.failing(&c)
	v.slowCluster(&c)
	v.slowQueue(&c)
	v.refusing()
	v.forgotten()
}

func latencyOf(s *wire.Spread) Latency {
	return Latency{Median: millis(s.Quantile(0.5)), P99: millis(s.Quantile(0.99))}
}

func millis(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }

// Millis returns a number of milliseconds with a unit, such as "0.4 ms", "440 ms" or "1.5 s".
func Millis(n float64) string {
	unit, decimals := " ms", 0
	if n >= 1000 {
		n, unit = n/1000, " s"
	}
	if n < 10 {
		decimals = 1
	}
	return strings.TrimSuffix(strconv.FormatFloat(n, 'f', decimals, 64), ".0") + unit
}

// worstKeys lists elections last, so that they displace no key that hurts.
func (r *Reports) worstKeys() (all []WorstKey) {
	for _, elections := range []bool{false, true} {
		for _, k := range r.Hour {
			if k.isElection() == elections && len(all) < maxWorstKeys {
				w := WorstKey{GaveUp: k.GaveUp, Refused: k.Refused, Longest: millis(k.Longest), Last: k.Last, Election: elections}
				w.Key, w.KeyBase64 = Readable(string(k.Key))
				all = append(all, w)
			}
		}
	}
	return all
}

// failing takes the headline from any warning, because it says what that warning costs.
func (v *Facts) failing(c *wire.Tally) {
	failed := v.Calls.Failed
	percent := 100 * failed / max(c.All, 1)
	if failed < minFailed || percent < warnPercent {
		return
	}
	f := Finding{ID: "failing", Level: Warn}
	if percent >= badPercent {
		f.Level = Bad
	}
	var causes []string
	most := 0
	cause := func(n int, text, help string) {
		if n > 0 {
			causes = append(causes, Number(n)+" "+text)
		}
		if n > most {
			most, f.Help = n, help
		}
	}
	headline := fmt.Sprintf("%d%% of lock calls failed in the last minute", percent)
	help := hotKeyHelp
	if n := v.countStuck(); n > 0 { // those findings have the help
		headline += ", and " + stuckText(n)
		help = ""
	}
	cause(c.GaveUp, "gave up in a queue"+worstOf(c.Keys, func(k wire.KeyCalls) float64 { return float64(k.GaveUp) }), help)
	cause(c.NoAnswer, "got no answer in time", "The cluster had no leader, or was slower than the callers' timeouts.")
	cause(c.Rejected, "met a limit or a deadlock", "The callers' errors name the limit or the keys.")
	f.Text = fmt.Sprintf("%s of %s calls failed: %s.", Number(failed), Number(c.All), strings.Join(causes, "; "))
	if v.Verdict.Level == Bad || v.Grace { // it is worse that no locks are granted now
		v.add(f)
		return
	}
	v.Verdict = Verdict{f.Level, headline + "."}
	v.Findings = slices.Insert(v.Findings, 0, f)
}

const hotKeyHelp = "A holder took long, or callers came faster than the holders finished. Shorten the work under the lock, or split the key."

// worstOf returns the end of a sentence that names the key with the greatest measure, or "".
func worstOf(keys wire.WorstKeys, measure func(wire.KeyCalls) float64) (text string) {
	var most float64
	for _, k := range keys {
		if n := measure(k); n > most {
			most, text = n, ", above all for "+KeyText(string(k.Key))
		}
	}
	return text
}

func (v *Facts) slowCluster(c *wire.Tally) {
	median := c.Cluster.Quantile(0.5)
	usual := v.Reports.Usual
	hasSlowed := usual > 0 && median >= max(slowCluster, slowFactor*usual)
	if c.Cluster.Count() < MinCalls || !hasSlowed && median < verySlowCluster {
		return
	}
	f := Finding{
		ID: "slow-cluster", Text: "Half of the calls waited " + Millis(millis(median)) + " or more for the leader's answer.",
		Help: "Check the processor limit and the network of the leader " + v.Leader.Name + ", then those of the other processes.",
	}
	if hasSlowed {
		f.Text += " Earlier it took " + Millis(millis(usual)) + "."
	}
	v.warn("the cluster answers slowly", f)
}

func (v *Facts) slowQueue(c *wire.Tally) {
	wait := c.Queue.Quantile(0.9)
	key := worstOf(c.Keys, func(k wire.KeyCalls) float64 { return k.Waited })
	if c.Queue.Count() >= MinCalls && wait >= slowQueue && key != "" {
		text := "A tenth of the granted calls waited " + Millis(millis(wait)) + " or more in a queue" + key + "."
		v.warn("callers wait long for their keys", Finding{ID: "slow-queue", Text: text, Help: hotKeyHelp})
	}
}

// refusing names old locks that turn away calls of TryLock. That is a warning if the calls look
// like requests, or the lock looks forgotten. Otherwise a loop may poll the key of a job.
func (v *Facts) refusing() {
	named := 0
	for _, k := range v.Reports.Hour {
		h := k.Holder
		isOld := h.Member != "" && v.At.Sub(h.Since) >= refusingAfter
		refuses := k.Refused >= minRefused && v.At.Sub(k.Last) < refusingAfter && !k.isElection()
		if !isOld || !refuses || named == maxStuck {
			continue
		}
		named++
		f := Finding{ID: "refusing", Since: h.Since, Help: "Look for a missing Unlock, or work that hangs, " + placeOf(h) + "."}
		f.Key, _ = Readable(string(k.Key))
		f.Text = fmt.Sprintf("%s: held by %s for %s. %s TryLock calls were refused in the last hour.",
			KeyText(string(k.Key)), h.Member, Age(v.At.Sub(h.Since)), Number(k.Refused))
		isForgotten := slices.ContainsFunc(v.Reports.OldestForgotten, func(old HeldKey) bool { return old.Holder.Fence == h.Fence })
		v.warnIf(k.Crowded >= minCrowded || isForgotten, "an old lock turns callers away", f)
	}
}

func (v *Facts) forgotten() {
	n := v.Reports.Forgotten
	var examples []string
	for _, k := range v.Reports.OldestForgotten {
		hasFinding := slices.ContainsFunc(v.Findings, func(f Finding) bool { return f.Key == string(k.Key) })
		if n > 1 || !hasFinding {
			examples = append(examples, fmt.Sprintf("%s (%s, %s)", KeyText(string(k.Key)), Age(v.At.Sub(k.Holder.Since)), placeOf(k.Holder)))
		}
	}
	if len(examples) == 0 {
		return
	}
	if n > len(examples) {
		examples = append(examples, "and "+Number(n-len(examples))+" more")
	}
	short := Count(n, "lock looks", "locks look") + " forgotten"
	v.warnIf(n >= manyForgotten, short, Finding{
		ID: "forgotten", Text: short + ": " + strings.Join(examples, ", ") + ".",
		Help: "Look for a missing Unlock. Code that keeps a lock on purpose should watch its Done or Context.",
	})
}

func placeOf(h Holder) string {
	if h.Where == "" {
		return "on " + h.Member
	}
	return "on " + h.Member + " at " + h.Where
}

// warnIf is warn if isWarning is set. Otherwise it adds f as information.
func (v *Facts) warnIf(isWarning bool, short string, f Finding) {
	if isWarning {
		v.warn(short, f)
		return
	}
	f.Level = Info
	v.add(f)
}
