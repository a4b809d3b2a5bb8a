package simulation_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"regexp"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/dashboard/diagnose"
	"github.com/godistlock/distlock/internal/wire"
)

// jobSurfaces is what a user sees of one job, in each place that the manual names.
type jobSurfaces struct {
	cluster wire.UUID
	listed  distlock.JobInfo // by Cluster.Jobs
	finding string           // the dashboard's worst one
	alerts  bool             // a metric has a value on which a shipped alert fires
}

func (j jobSurfaces) String() string {
	return fmt.Sprintf("Jobs lists %+v, the dashboard finds %q, and an alert is due: %t", j.listed, j.finding, j.alerts)
}

func (j jobSurfaces) allShowFault() bool {
	return j.listed.Last.Err != "" && j.finding != "" && j.alerts
}

func (j jobSurfaces) anyShowsFault() bool {
	return j.listed.Last.Err != "" || j.finding != "" || j.alerts
}

// lookAt returns what a fleet that has recovered shows of job.
func (s *swarm) lookAt(job swarmJob) jobSurfaces {
	c := s.replicas[0].cluster()
	seen := jobSurfaces{cluster: clusterOf(c)}

	all, err := c.Jobs(s.w.until(servedWithin))
	s.w.succeeds(err)
	for _, listed := range all {
		if listed.Key == job.name {
			seen.listed = listed
		}
	}

	var page diagnose.JobPage
	s.w.succeeds(json.Unmarshal(s.get(c, "/jobs"), &page))
	for _, shown := range page.Jobs {
		if shown.Key == job.name {
			seen.finding = shown.Problem
		}
	}

	aboveZero := regexp.MustCompile(`(?m)^distlock_cluster_job_(failures|tick_missed)\{.*key="` + job.name + `".*\} [1-9]`)
	leaders, _ := split(s.replicas, leads)
	for _, r := range leaders {
		seen.alerts = seen.alerts || aboveZero.Match(s.get(r.cluster(), "/metrics"))
	}
	return seen
}

// get returns the body of a route of the handler of c.
func (s *swarm) get(c *distlock.Cluster, path string) []byte {
	answer := httptest.NewRecorder()
	c.Handler().ServeHTTP(answer, httptest.NewRequestWithContext(s.w.until(servedWithin), http.MethodGet, path, nil))
	if answer.Code != http.StatusOK {
		s.w.fatalf("%s: %d %s", path, answer.Code, answer.Body)
	}
	return answer.Body.Bytes()
}
