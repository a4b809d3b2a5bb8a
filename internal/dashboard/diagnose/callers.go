package diagnose

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"sort"
	"strconv"
	"strings"
	"time"

	"github.com/godistlock/distlock/internal/wire"
)

// This file evaluates the failures and latency that Lock callers experience. A refused TryLock is a
// normal result, not a failure.

const (
	// MinCalls is the smallest number of calls that has a meaningful median.
	MinCalls = 10

	// Failed lock calls are treated as noise unless the last minute had at least minFailed of them,
	// making up at least minPercent of all calls. docs/monitoring/alerts.yml uses the same numbers.
	minFailed  = 5
	minPercent = 1

	// These thresholds apply to the median time that the leader takes to respond. Exceeding
	// slowCluster is normal between regions, so it only counts as slow if the median is also
	// slowFactor times its usual value. Exceeding verySlowCluster always counts as slow.
	slowCluster     = 100 * time.Millisecond
	slowFactor      = 3
	verySlowCluster = 300 * time.Millisecond
	// slowQueue is the 90th-percentile queue wait at which we report slow queues.
	slowQueue = time.Second

	// minCrowded is the number of concurrent calls on a key at which we stop assuming that the
	// application uses the key for leader election. Some overlap is allowed, because a restarted
	// process may briefly contend with its own old lock.
	minCrowded = 3
	// An elected leader watches its lock for loss. We treat a key as watched for this long after we
	// last saw its holder doing so, which is enough to span a change of holder or of Raft leader.
	watchedFor = 2 * time.Minute

	// latestLag is the maximum age of a call counted in Reports.Latest. That field covers the reports
	// received in the last 15 s, and a call can wait up to 5 s to be reported.
	latestLag = 20 * time.Second
	// minuteLag is the same for Reports.Minute.
	minuteLag = latestLag + time.Minute

	maxWorstKeys = 10
)

// Calls summarizes the last minute's lock calls across all processes, excluding those made by
// jobs.
type Calls struct {
	All     int     `json:"all"`
	Failed  int     `json:"failed"`
	Cluster Latency `json:"cluster"` // time from the call to the leader's first response
	// Queue is the time from the leader's first response to the grant or the caller's timeout. It
	// omits timeouts on keys that look like leader elections.
	Queue Latency `json:"queue"`
}

// Latency describes the duration of one phase of a lock call, in milliseconds.
type Latency struct {
	Median float64 `json:"median_ms"`
	P99    float64 `json:"p99_ms"`
	// Unknown is set if no call was measured, in which case Median and P99 are meaningless zeros.
	Unknown bool `json:"unknown,omitempty"`
}

// WorstKey summarizes the last hour's contended calls for one key.
type WorstKey struct {
	Key       string    `json:"key"`
	KeyBase64 []byte    `json:"key_base64,omitempty"` // only if the key is not valid UTF-8
	GaveUp    int       `json:"gave_up"`
	Refused   int       `json:"refused"` // number of failed TryLock calls
	Longest   float64   `json:"longest_wait_ms"`
	Last      time.Time `json:"last"`
	Election  bool      `json:"election,omitempty"`

	// Interrupted counts calls to Do that acquired the lock, but spent most of their deadline queued
	// and had too little time left for their work.
	Interrupted int `json:"interrupted,omitempty"`
}

// Reports aggregates what the processes have reported to the leader.
type Reports struct {
	Minute wire.CallStats `json:"Minute"`
	// Latest covers only the last 15 s of the calls counted in Minute.
	Latest wire.CallStats `json:"Latest"`
	Hour   []ReportedKey  `json:"Hour"` // the last hour's contended keys, worst first
	// Usual is the baseline cluster latency: the lowest one-minute median, or 0 if unknown.
	Usual time.Duration `json:"Usual"`

	Forgotten int `json:"Forgotten"`
	// OldestForgotten holds the oldest leaked locks, at most one per process.
	OldestForgotten []HeldKey `json:"OldestForgotten"`
}

// ReportedKey is a key that callers reported as contended.
type ReportedKey struct {
	wire.KeyCalls
	Holder Holder `json:"Holder,omitzero"` // set if the key currently has exactly one holder
}

// HeldKey pairs a key with one of its holders.
type HeldKey struct {
	Key    []byte `json:"Key"`
	Holder Holder `json:"Holder"`
}

// AddLeaked records that a process has leaked n locks, and which of them is the oldest.
func (r *Reports) AddLeaked(n int, oldest HeldKey) {
	r.Forgotten += n
	r.OldestForgotten = append(r.OldestForgotten, oldest)
	sort.Slice(r.OldestForgotten, func(i, j int) bool {
		return r.OldestForgotten[i].Holder.Fence < r.OldestForgotten[j].Holder.Fence
	})
	r.OldestForgotten = r.OldestForgotten[:min(len(r.OldestForgotten), maxStuck)]
}

// IsElection reports whether the application uses key for leader election. r may be nil.
func (r *Reports) IsElection(key string) bool {
	return r != nil && slices.ContainsFunc(r.Hour, func(k ReportedKey) bool { return string(k.Key) == key && k.isElection() })
}

// isElection reports whether the application appears to use the key for leader election: the holder
// watches for the loss of its lock, and every other process polls for the key in a single loop.
//
// A leaked lock doesn't qualify, because nobody watches it. A hung holder usually doesn't either,
// because the requests for its lock overlap, come from the holder's own process, or aren't
// repeated. This is still a guess, so Facts.elections reports it.
func (k ReportedKey) isElection() bool {
	isWatched := k.Last.Sub(k.Watched) < watchedFor
	isPolled := k.Repeated > 0 && 3*k.Repeated >= k.GaveUp+k.Refused
	return isWatched && isPolled && k.Concurrent < minCrowded
}

// withoutPolls returns a copy of the call statistics without the unsuccessful attempts on keys that
// are used for leader election, since those attempts are expected to fail.
func (r *Reports) withoutPolls(calls *wire.CallStats) wire.CallStats {
	c := *calls
	c.Keys = nil
	for _, k := range calls.Keys {
		if r.IsElection(string(k.Key)) {
			c.All -= k.GaveUp + k.Refused
			c.GaveUp -= k.GaveUp
		} else {
			c.Keys = append(c.Keys, k)
		}
	}
	// Keep the total at least as high as the number of failures. A call that fails after its grant may
	// have been added to the total in an earlier report.
	c.All = max(c.All, c.Failed())
	return c
}

// callers summarizes the reported lock calls in v.Calls and v.WorstKeys, and adds findings if calls
// are failing or slow.
func (v *Facts) callers() {
	if v.Reports == nil {
		return
	}
	c := v.Reports.withoutPolls(&v.Reports.Minute)
	failed := v.Reports.Minute.Failed()
	v.Calls = &Calls{All: max(v.Reports.Minute.All, failed), Failed: failed, Cluster: latencyOf(&c.Cluster), Queue: latencyOf(queueTimes(&c))}
	v.WorstKeys = v.Reports.worstKeys()
	v.failing(&c)
	v.elections()
	v.slowCluster(&c)
	v.slowQueue(&c)
}

// elections reports the timeouts that failing ignores because their key looks like a leader
// election. A hung holder with a single retrying client looks the same, so the operator has to
// decide. The finding is informational, because a real election must not page anyone.
func (v *Facts) elections() {
	named := 0
	for _, k := range v.Reports.Hour {
		timeouts := k.timeoutsIn(&v.Reports.Minute)
		if timeouts == 0 || !k.isElection() || named == maxStuck {
			continue
		}
		named++
		holder := "its holder"
		if k.Holder.Name() != "" {
			holder = "its holder " + placeOf(k.Holder)
		}
		f := Finding{ID: "election", Since: k.Holder.Since}
		f.Key, _ = Readable(string(k.Key))
		f.Text = fmt.Sprintf("%s: %s timed out in the last minute. This looks like a leader election, so it raises no alarm.",
			KeyText(string(k.Key)), Count(timeouts, "call", "calls"))
		f.Help = "That is a guess: the holder watches its lock, and callers retry in a loop. If the key is no election, check whether " + holder + " hangs."
		v.inform(f)
	}
}

// queueTimes returns the distribution of queue waits, including calls that timed out. Each
// timed-out call is counted at its key's average wait, because processes only report those waits as
// per-key totals. The totals also let the leader, which alone can recognize election keys, leave
// out the polling on those keys.
func queueTimes(c *wire.CallStats) *wire.LatencyHistogram {
	times := c.Queue
	listed := 0
	for _, k := range c.Keys {
		listed += k.GaveUp
	}
	for _, k := range c.Keys {
		if k.GaveUp == 0 {
			continue
		}
		// Cap the average at the longest wait, because k.Waited also includes the waits of calls that
		// were granted.
		average := min(seconds(k.Waited/float64(k.GaveUp)), k.Longest)
		// Reports only list the worst keys, so scale up their counts to match the total number of
		// timeouts.
		times.AddN(average, int(float64(k.GaveUp)*max(1, float64(c.GaveUp)/float64(listed))))
	}
	return &times
}

func latencyOf(s *wire.LatencyHistogram) Latency {
	return Latency{Median: millis(s.Quantile(0.5)), P99: millis(s.Quantile(0.99)), Unknown: s.Count() == 0}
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

// worstKeys lists the keys on which calls have timed out. Keys used for leader election come last,
// so that their expected timeouts don't displace a key with a real problem.
func (r *Reports) worstKeys() (all []WorstKey) {
	for _, elections := range []bool{false, true} {
		for _, k := range r.Hour {
			if k.GaveUp+k.Interrupted > 0 && k.isElection() == elections && len(all) < maxWorstKeys {
				w := WorstKey{GaveUp: k.GaveUp, Interrupted: k.Interrupted, Refused: k.Refused, Longest: millis(k.Longest), Last: k.Last, Election: elections}
				w.Key, w.KeyBase64 = Readable(string(k.Key))
				all = append(all, w)
			}
		}
	}
	return all
}

// failedPercent returns the share of the calls in c that have failed.
func failedPercent(c *wire.CallStats) int { return 100 * c.Failed() / max(c.All, 1) }

// failing adds a finding if too many of the last minute's lock calls failed. The finding is red for
// as long as the failures continue.
func (v *Facts) failing(c *wire.CallStats) {
	failed, percent := c.Failed(), failedPercent(c)
	isBadLuck := failed < minFailed || percent < minPercent
	// Ignore a few failures, unless one occurred because a guard had seen a higher fencing token than
	// the holder's (Overtaken). That points to a second cluster, and is never just noise.
	if isBadLuck && c.Overtaken == 0 {
		return
	}
	level := Warn
	latest := v.Reports.withoutPolls(&v.Reports.Latest)
	if v.followsOutage(latestLag) { // those calls aren't failing any more
		latest.NoResponse = 0
	}
	if failedPercent(&latest) >= minPercent {
		level = Bad
	}
	f := Finding{ID: "failing"}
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
	if percent == 0 {
		headline = "Some lock calls failed in the last minute"
	}
	help := hotKeyHelp
	if name := v.failedHolder(c, &latest); name != "" {
		help = name + " failed while holding locks. Callers have to wait for those keys until the holder's session expires, which takes up to SessionTTL."
	}
	if slices.ContainsFunc(v.Reports.Hour, func(k ReportedKey) bool { return k.Holder.Detached && k.timeoutsIn(c) > 0 }) {
		help = detachedHelp
	}
	if v.timedOutInCooldown(c) {
		help = cooldownHelp
	}
	if n := len(v.stuckKeys()); n > 0 { // the "stuck" findings already give advice
		headline += ", and " + stuckText(n)
		help = ""
	}
	cause(c.GaveUp, "gave up in a queue"+worstOf(c.Keys, func(k wire.KeyCalls) float64 { return float64(k.GaveUp) }), help)
	cause(c.Interrupted, "ran out of time inside Do after a long wait"+worstOf(c.Keys, func(k wire.KeyCalls) float64 { return float64(k.Interrupted) }), interruptedHelp)
	cause(c.NoResponse, "got no answer in time", v.unansweredHelp())
	cause(c.Rejected, "hit a limit or a deadlock", "The callers' errors name the limit or the keys.")
	cause(c.Expired, "ran past their lock's expiry", `Search the logs for "lock expired", which names the keys. `+
		"Raise the TTL or Detached expiry, or find out why the work is slow.")
	// If a guard has seen a higher fencing token than the holder's, the lock may have two holders.
	// Advice about this takes priority over all other advice.
	if c.Overtaken > 0 {
		causes = append(causes, Number(c.Overtaken)+" held the lock, but a guard had seen a higher fencing token")
		f.Help = overtakenHelp
	}
	f.Text = fmt.Sprintf("%s of %s calls failed: %s.", Number(failed), Number(c.All), strings.Join(causes, "; "))
	v.addBeside(level, headline+".", f)
}

// unansweredHelp explains why lock calls got neither a grant nor a place in a queue.
func (v *Facts) unansweredHelp() string {
	switch {
	case v.Grace:
		return "Calls time out until the cluster starts to grant locks."
	case v.followsTakeover(minuteLag):
		return "A new cluster took over, and had to wait for the previous one's locks to expire."
	case v.followsWitnessOutage(minuteLag):
		return "The witness was failing, so the cluster could not answer."
	}
	return "The cluster had no leader, or was slower than the callers' timeouts. " +
		`If this persists, see the other findings, or search the logs for "no leader".`
}

// followsOutage reports whether the cluster has resumed its grants within the last d, after an
// outage that has a finding of its own.
func (v *Facts) followsOutage(d time.Duration) bool {
	return !v.Grace && (v.followsTakeover(d) || v.followsWitnessOutage(d))
}

func (v *Facts) followsTakeover(d time.Duration) bool {
	return v.At.Sub(v.Replaced) < seconds(v.SessionTTL)+d
}

func (v *Facts) followsWitnessOutage(d time.Duration) bool {
	return v.WitnessOutage != nil && v.At.Sub(v.WitnessOutage.To) < d
}

// timeoutsIn returns how many of the given calls timed out waiting for k.
func (k ReportedKey) timeoutsIn(calls *wire.CallStats) int {
	for _, c := range calls.Keys {
		if bytes.Equal(c.Key, k.Key) {
			return c.GaveUp
		}
	}
	return 0
}

// timedOutInCooldown reports whether any of the given calls timed out waiting for a key that only a
// cooldown blocks now. Key.GaveUp can't tell, because it also counts older calls.
func (v *Facts) timedOutInCooldown(calls *wire.CallStats) bool {
	return slices.ContainsFunc(v.Waiting, func(k Key) bool {
		key := cmp.Or(string(k.KeyBase64), k.Key)
		return k.isCoolingDown() && slices.ContainsFunc(calls.Keys, func(c wire.KeyCalls) bool { return c.GaveUp > 0 && string(c.Key) == key })
	})
}

// failedHolder returns the name of a process whose failure explains the last minute's timeouts, or
// "" if there is none. A process isn't blamed if calls are still timing out well after its session
// expired.
func (v *Facts) failedHolder(minute, latest *wire.CallStats) string {
	for _, k := range v.Reports.Hour {
		isDown := slices.ContainsFunc(v.Members, func(m Member) bool { return m.Name == k.Holder.Member && m.State != Alive })
		if isDown && k.timeoutsIn(minute) > 0 {
			return k.Holder.Member
		}
	}
	explainsFor := latestLag
	if latest.GaveUp == 0 {
		explainsFor += time.Minute
	}
	if n := len(v.Expired); n > 0 && v.At.Sub(v.Expired[n-1].At) < explainsFor {
		return v.Expired[n-1].Member
	}
	return ""
}

const (
	hotKeyHelp      = "A holder was slow, or calls arrived faster than holders could finish. Shorten the critical section, or split the key."
	overtakenHelp   = "Another cluster has probably written to the same store. Look for a process with a different Group or witness, and stop it. The callers' logs show the key."
	interruptedHelp = "Waiting used up too much of the deadline. Limit it with the Wait option, so that callers who acquire the lock have time to finish."
	cooldownHelp    = "A holder lost a lock that has the Cooldown option. The cooldown gives its work time to stop, and can't be cut short."
	detachedHelp    = "If the holder of a detached lock has crashed or hangs, wait for the expiry, or force-unlock the key once the work has stopped. " +
		"Otherwise, hold it for less time or split the key."
)

// worstOf returns a clause of the form ", especially for KEY", naming the key that scores highest
// by the given measure. It returns "" if no key has a positive score.
func worstOf(keys wire.WorstKeys, measure func(wire.KeyCalls) float64) (text string) {
	var most float64
	for _, k := range keys {
		if n := measure(k); n > most {
			most, text = n, ", especially for "+KeyText(string(k.Key))
		}
	}
	return text
}

func (v *Facts) slowCluster(c *wire.CallStats) {
	median := c.Cluster.Quantile(0.5)
	usual := v.Reports.Usual
	hasSlowed := usual > 0 && median >= max(slowCluster, slowFactor*usual)
	if c.Cluster.Count() < MinCalls || !hasSlowed && median < verySlowCluster {
		return
	}
	if v.followsOutage(minuteLag) { // the calls have waited for its end
		return
	}
	f := Finding{
		ID: "slow-cluster", Text: "Half of the calls waited " + Millis(millis(median)) + " or more for the leader's answer.",
		Help: "Check the CPU limit and network on the leader " + v.Leader.Name + ", then on the other processes.",
	}
	if hasSlowed {
		f.Text += " Previously it took " + Millis(millis(usual)) + "."
	}
	v.warn("the cluster is responding slowly", f)
}

func (v *Facts) slowQueue(c *wire.CallStats) {
	wait := c.Queue.Quantile(0.9)
	key := worstOf(c.Keys, func(k wire.KeyCalls) float64 { return k.Waited })
	if c.Queue.Count() >= MinCalls && wait >= slowQueue && key != "" {
		text := "A tenth of the granted calls waited " + Millis(millis(wait)) + " or more in a queue" + key + "."
		// Offer no advice, because the application may be using the key to throttle its callers.
		v.inform(Finding{ID: "slow-queue", Text: text})
	}
}
