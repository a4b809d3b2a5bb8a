package metrics

import (
	"cmp"
	"runtime/debug"
	"sync"
	"time"
)

// Metric has the same fields as distlock.Metric, which documents them.
type Metric struct {
	Name, Help string
	Type       string
	Labels     map[string]string
	Value      float64
	Count      uint64
	Buckets    map[float64]uint64
}

// Process holds one process's metric values at a point in time.
type Process struct {
	Group, Member, Role string
	Ready               bool
	NeedsRestart        bool
	LeaderChanges       uint64
	RejectedPeers       int
	Failures            []Count
	Locks               Locks
	Jobs                Jobs
	Raft                *Raft           // nil on a client, which runs no Raft server
	Witness             *Witness        // nil unless the process has a current witness status
	AsLeader            *LeaderCounters // nil if the process was never the leader
	Cluster             *Cluster        // nil unless the process is the leader

	Certificate *Certificate // nil without Config.TLS
}

// Certificate holds the fields of tls.Expiry that are exported as metrics.
type Certificate struct {
	Expiry   time.Time
	Expiring bool
}

// Count is one time series of a counter that has a "reason" label: the reason and its count.
type Count struct {
	Reason string
	N      uint64
}

// Locks holds the lock metrics that this process's session measures.
type Locks struct {
	Held, Waiting int
	Waits, Holds  Histogram
	Lost          []Count
	SessionsLost  uint64
}

// Raft holds the metrics of the local Raft server. Only voters and standbys export them.
type Raft struct {
	LogWrites          Histogram
	AppliedIndex, Term uint64
}

// Witness holds the fields of record.Status that are exported as metrics.
type Witness struct {
	InUse, Failing     bool
	LastSuccess        time.Time
	Timeout, LeaseLeft time.Duration
	Takeovers          uint64
	Paced              time.Duration
}

// LeaderCounters holds the portion of the cluster-wide counters that accrued while this process was
// the leader.
type LeaderCounters struct{ Grants, Releases, Expirations uint64 }

// Cluster holds the values that only the leader exports.
type Cluster struct {
	PagesUsed                        float64 // from 0 to 1
	Keys, Holders, Waiters, Sessions int
	Grants, Releases, Expirations    uint64
	Voters, VotersResponding         int
	VotersExpected                   int
	StateBytes, MaxStateBytes        int64
	Alone                            bool
	Verdict                          int
	Commits                          Histogram
	Jobs                             []Job
}

// List returns p's metrics. Metrics with the same name are adjacent.
func (p *Process) List() []Metric {
	l := list{group: p.Group, member: p.Member}
	info := l.add("gauge", "info", "Always 1.", 1)
	info.Labels["version"] = version()
	info.Labels["role"] = p.Role
	l.flag("ready", "1 if this process can acquire locks now.", p.Ready)
	l.flag("needs_restart", "1 if this process's CAs or its automatically chosen address are out of date.", p.NeedsRestart)
	l.flag("leader", "1 if this process is the leader.", p.Cluster != nil)
	l.counter("leader_changes_total", "Leader changes seen by this process.", p.LeaderChanges)
	l.gauge("locks_held", "Locks held by this process.", p.Locks.Held)
	l.gauge("locks_waiting", "Lock calls currently waiting in this process.", p.Locks.Waiting)
	l.lockHistogram("lock_wait_seconds", "Time from a lock call to its grant.", &p.Locks.Waits)
	l.lockHistogram("lock_hold_seconds", "Time from a grant until Done is closed.", &p.Locks.Holds)
	l.byReason("lock_failures_total", "Lock calls that failed to acquire the lock.", p.Failures)
	l.byReason("locks_lost_total", "Locks lost before Unlock was called.", p.Locks.Lost)
	l.counter("sessions_lost_total", "Sessions lost by this process.", p.Locks.SessionsLost)
	l.gauge("rejected_peers", "Rejected peers in Status.", p.RejectedPeers)
	l.jobTotals(p.Jobs)
	if c := p.Certificate; c != nil {
		l.add("gauge", "certificate_expiry_timestamp_seconds", "Unix time at which the Config.TLS certificate or one of its CA certificates expires.", unixSeconds(c.Expiry))
		l.flag("certificate_expiring", "1 if the Config.TLS certificate or one of its CA certificates has less than a tenth "+
			"of its lifetime and less than 30 days left.", c.Expiring)
	}
	if r := p.Raft; r != nil {
		l.raftHistogram("raft_log_write_seconds", "Duration of a log write, including fsync.", &r.LogWrites)
		l.add("gauge", "raft_applied_index", "Last applied log index.", float64(r.AppliedIndex))
		l.add("gauge", "raft_term", "Current term.", float64(r.Term))
	}
	if w := p.Witness; w != nil {
		l.flag("witness_in_use", "1 if the witness record names this cluster.", w.InUse)
		l.flag("witness_failing", "1 if witness calls are failing on this process or its leader.", w.Failing)
		l.add("gauge", "witness_last_success_timestamp_seconds", "Unix time of the last successful witness call, or 0. Followers report the leader's value.", unixSeconds(w.LastSuccess))
		l.add("gauge", "witness_timeout_seconds", "The effective WitnessTimeout.", w.Timeout.Seconds())
		// Omit the lease and takeover metrics until the record stored in the witness names this cluster.
		// A process that hasn't read the record would wrongly report 0 takeovers.
		if w.InUse {
			l.add("gauge", "witness_lease_left_seconds", "How long this process could lead without another witness call. A follower gets its lease from the leader.", w.LeaseLeft.Seconds())
			l.counter("witness_takeovers_total", "Takeovers counted in the group's witness record.", w.Takeovers)
			l.add("counter", "witness_paced_seconds_total", "Time for which this process, as the leader, slowed down detached locks to protect the Kubernetes API server.", w.Paced.Seconds())
		}
	}
	if led := p.AsLeader; led != nil {
		const whileLeading = "Total while this process was the leader."
		l.counter("leader_grants_total", "Granted locks. "+whileLeading, led.Grants)
		l.counter("leader_releases_total", "Released locks. "+whileLeading, led.Releases)
		l.counter("leader_expirations_total", "Locks that timed out or lost their session. "+whileLeading, led.Expirations)
	}
	if c := p.Cluster; c != nil {
		const current, total = "Current number in the cluster.", "Total since the cluster was formed."
		l.gauge("cluster_keys", "Keys in use. "+current, c.Keys)
		l.gauge("cluster_holders", "Lock holders. "+current, c.Holders)
		l.gauge("cluster_waiters", "Waiting requests. "+current, c.Waiters)
		l.gauge("cluster_sessions", "Open sessions. "+current, c.Sessions)
		l.add("gauge", "cluster_state_bytes", "Memory used by locks on the voter or standby closest to its MaxState.", float64(c.StateBytes))
		l.add("gauge", "cluster_max_state_bytes", "MaxState of the voter or standby closest to its limit, or 0 if none has a limit.", float64(c.MaxStateBytes))
		l.counter("cluster_grants_total", "Granted locks. "+total, c.Grants)
		l.counter("cluster_releases_total", "Released locks. "+total, c.Releases)
		l.counter("cluster_expirations_total", "Locks that timed out or lost their session. "+total, c.Expirations)
		l.gauge("cluster_voters", "Voters.", c.Voters)
		l.gauge("cluster_voters_answering", "Voters responding to the leader.", c.VotersResponding)
		l.add("gauge", "cluster_pages_used_ratio", "How full the witness is with detached locks and cooldowns. At 1, another one of average size fails with ErrLimit.", c.PagesUsed)
		l.gauge("cluster_voters_expected", "Config.Voters, or 1 if Expect is set to 1 and a witness is in use.", c.VotersExpected)
		l.flag("cluster_alone", "1 if the cluster is a single process without peers (the no-peers finding).", c.Alone)
		l.gauge("cluster_verdict", "Dashboard status: 0 is green, 1 is amber, 2 is red.", c.Verdict)
		l.raftHistogram("cluster_commit_seconds", "Time from a Raft proposal to its result.", &c.Commits)
		l.jobs(c.Jobs)
	}
	return l.all
}

// list accumulates one process's metrics.
type list struct {
	group, member string
	all           []Metric
}

// add appends a metric and returns a pointer to it, which is valid until the next call.
func (l *list) add(kind, name, help string, value float64) *Metric {
	l.all = append(l.all, Metric{
		Name: "distlock_" + name, Help: help, Type: kind, Value: value,
		Labels: map[string]string{"group": l.group, "member": l.member},
	})
	return &l.all[len(l.all)-1]
}

func (l *list) gauge(name, help string, n int)      { l.add("gauge", name, help, float64(n)) }
func (l *list) counter(name, help string, n uint64) { l.add("counter", name, help, float64(n)) }

func (l *list) flag(name, help string, set bool) {
	l.add("gauge", name, help, oneIf(set))
}

func (l *list) byReason(name, help string, counts []Count) {
	for _, c := range counts {
		l.add("counter", name, help, float64(c.N)).Labels["reason"] = c.Reason
	}
}

func (l *list) lockHistogram(name, help string, h *Histogram) {
	h.export(l.add("histogram", name, help, 0), 300*time.Microsecond, 300*time.Second)
}

func (l *list) raftHistogram(name, help string, h *Histogram) {
	h.export(l.add("histogram", name, help, 0), 100*time.Microsecond, 3*time.Second)
}

// version returns the version of this module in the running program.
var version = sync.OnceValue(func() string {
	const module, unknown = "github.com/godistlock/distlock", "(devel)"
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, m := range append(info.Deps, &info.Main) {
			if m.Path == module {
				return cmp.Or(cmp.Or(m.Replace, m).Version, unknown)
			}
		}
	}
	return unknown
})
