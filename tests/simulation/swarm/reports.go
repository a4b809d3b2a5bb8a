package swarm

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/dashboard/diagnose"
	"github.com/godistlock/distlock/internal/jobs"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// This file reads what the clusters report of a cron job. During the run it reads the state of the
// servers, which needs no network. At the end it asks as a user does.

// shownRecord is what one cluster shows of a job.
type shownRecord struct {
	fences    []uint64 // of the locks of the record, which info describes
	info      jobs.Info
	lastRun   time.Time // the start of the last run that it has shown, on the clock of that run
	lastStart time.Time // when it has begun to show that run
	lastRetry time.Time // when it has last shown a stored retry
}

// observe reads the jobs after the server of h has applied an entry. Polling would not do, because
// the next run of a frequent job can end a report at once.
func (ch *tickChecker) observe(h *Host) {
	if len(ch.ledgers) == 0 || h.Present.Load().Stopped() {
		return
	}
	view := h.state.Load().View()
	ch.mu.Lock()
	defer ch.mu.Unlock()
	if view.Index() <= ch.applied[view.Cluster()] { // another server was faster
		return
	}
	ch.applied[view.Cluster()] = view.Index()
	for _, l := range ch.ledgers {
		ch.observeJobLocked(l, view)
	}
}

func (ch *tickChecker) observeJobLocked(l *cronLedger, view *raftfsm.View) {
	var grants []raftfsm.GrantInfo
	var fences []uint64
	view.EachHolder(jobs.Prefix+l.name+"/", true, func(g raftfsm.GrantInfo) bool {
		grants, fences = append(grants, g), append(fences, g.Fence)
		return true
	})
	record := l.records[view.Cluster()]
	if record != nil && slices.Equal(fences, record.fences) { // decoding is expensive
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
	record.info, record.fences = is, fences
	if l.since.IsZero() && view.Cluster() == l.newest && !is.Next.IsZero() {
		l.since = now
	}
	// The old state counts too, because the job has shown it until now.
	if reportsTick(was) || reportsTick(is) {
		l.reported = append(l.reported, now)
	}
	if was.Paused || is.Paused {
		l.lastPause = now
	}
	if is.Runs > 0 && !is.Since.Equal(record.lastRun) {
		record.lastRun, record.lastStart = is.Since, now
	}
	if !is.Retry.IsZero() {
		record.lastRetry = now
	}
}

func reportsTick(job jobs.Info) bool { return job.Failing || !job.Missed.IsZero() || job.Paused }

// userView is what a user sees of one job, in each place that the manual names.
type userView struct {
	cluster wire.UUID
	listed  distlock.JobInfo // by Cluster.Jobs
	finding string           // the dashboard's worst one
	alerts  bool             // a metric has a value on which a shipped alert fires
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

// lookAt returns what a fleet that has recovered shows of job.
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

// get returns the body of a route of the handler of c.
func (s *Swarm) get(c *distlock.Cluster, path string) []byte {
	answer := httptest.NewRecorder()
	c.Handler().ServeHTTP(answer, httptest.NewRequestWithContext(s.World.Until(world.ServedWithin), http.MethodGet, path, nil))
	if answer.Code != http.StatusOK {
		s.World.Fatalf("%s: got %d %q, want 200", path, answer.Code, answer.Body)
	}
	return answer.Body.Bytes()
}
