//go:build long || slowbuild

package swarm

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/dashboard/diagnose"
	"github.com/godistlock/distlock/internal/jobs"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// This file reads what clusters report about cron jobs. During the run it inspects the servers'
// state directly, which doesn't need the network. At the end it queries the cluster as a user
// would.

// shownRecord is what one cluster reports about a job.
type shownRecord struct {
	grants    []raftfsm.GrantInfo // the locks that info was decoded from
	info      jobs.Info
	lastRun   time.Time // start of the last reported run, by the runner's clock
	lastStart time.Time // when that run was first reported
	lastRetry time.Time // when a stored retry was last reported
}

// observe reads the state of the jobs each time h's server applies an entry. Polling isn't enough,
// because a frequent job's next run can clear a report immediately.
func (ch *tickChecker) observe(h *Host) {
	if len(ch.ledgers) == 0 || h.Present.Load().Stopped() {
		return
	}
	view := h.state.Load().View()
	ch.mu.Lock()
	defer ch.mu.Unlock()
	if view.Index() <= ch.applied[view.Cluster()] { // another server already applied this entry
		return
	}
	ch.applied[view.Cluster()] = view.Index()
	for _, l := range ch.ledgers {
		ch.observeJobLocked(l, view)
	}
}

func (ch *tickChecker) observeJobLocked(l *cronLedger, view *raftfsm.View) {
	var grants []raftfsm.GrantInfo
	view.EachHolder(jobs.Prefix+l.name+"/", true, func(g raftfsm.GrantInfo) bool {
		grants = append(grants, g)
		return true
	})
	record := l.records[view.Cluster()]
	isSame := func(a, b raftfsm.GrantInfo) bool { return a.Fence == b.Fence && a.Detached == b.Detached }
	if record != nil && slices.EqualFunc(grants, record.grants, isSame) { // decoding is expensive
		return
	}
	now := time.Now()
	listed := jobs.List(grants, now)
	if len(listed) == 0 {
		return
	}
	if record == nil {
		record = ch.beginClusterLocked(l, view.Cluster())
	}
	was, is := record.info, listed[0]
	record.info, record.grants = is, grants
	if l.since.IsZero() && view.Cluster() == l.newest && !is.Next.IsZero() {
		l.since = now
	}
	// The previous state counts too, because it was visible until now.
	if reportsTick(was) || reportsTick(is) {
		l.reported = append(l.reported, now)
	}
	if was.Paused || is.Paused {
		l.lastPause = now
	}
	if is.Runs > 0 && !is.Since.Equal(record.lastRun) {
		record.lastRun, record.lastStart = is.Since, now
	}
	// A state entry is only stored once it is detached. Until then, it vanishes with its writer.
	isHalfWritten := func(g raftfsm.GrantInfo) bool { return !g.Detached && strings.Contains(g.Key, "/state/") }
	if !is.Retry.IsZero() && !slices.ContainsFunc(grants, isHalfWritten) {
		record.lastRetry = now
	}
}

func reportsTick(job jobs.Info) bool { return job.Failing || !job.Missed.IsZero() || job.Paused }

// userView is what a user sees of one job, in each of the places that the manual points to.
type userView struct {
	cluster wire.UUID
	listed  distlock.JobInfo // from Cluster.Jobs
	finding string           // the dashboard's most severe finding
	alerts  bool             // a metric would trigger one of the alerts that we ship
}

func (j userView) String() string {
	return fmt.Sprintf("Jobs lists %+v, the dashboard finds %q, and an alert is due: %t", j.listed, j.finding, j.alerts)
}

func (j userView) allShowFault() bool {
	return j.listed.Last.Err != "" && j.finding != "" && j.alerts
}

func (j userView) anyShowsFault() bool {
	return j.listed.Last.Err != "" || j.finding != "" || j.alerts
}

// lookAt returns what the fleet reports about job. The fleet must have recovered.
func (s *Swarm) lookAt(job swarmJob) userView {
	c := s.Replicas[0].Cluster()
	seen := userView{cluster: world.ClusterOf(c)}

	all, err := c.Jobs(s.World.Until(world.ServedWithin))
	s.World.Succeeds(err)
	for _, listed := range all {
		if listed.Key == job.name {
			seen.listed = listed
		}
	}

	var page diagnose.JobPage
	s.World.Succeeds(json.Unmarshal(s.get(c, "/jobs"), &page))
	for _, shown := range page.Jobs {
		if shown.Key == job.name {
			seen.finding = shown.Problem
		}
	}

	aboveZero := regexp.MustCompile(`(?m)^distlock_cluster_job_(failures|tick_missed)\{.*key="` + job.name + `".*\} [1-9]`)
	leaders, _ := Split(s.Replicas, Leads)
	for _, r := range leaders {
		seen.alerts = seen.alerts || aboveZero.Match(s.get(r.Cluster(), "/metrics"))
	}
	return seen
}

// get requests path from c's HTTP handler and returns the response body.
func (s *Swarm) get(c *distlock.Cluster, path string) []byte {
	answer := httptest.NewRecorder()
	c.Handler().ServeHTTP(answer, httptest.NewRequestWithContext(s.World.Until(world.ServedWithin), http.MethodGet, path, nil))
	if answer.Code != http.StatusOK {
		s.World.Fatalf("%s: got %d %q, want 200", path, answer.Code, answer.Body)
	}
	return answer.Body.Bytes()
}
