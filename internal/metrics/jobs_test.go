package metrics

import (
	"fmt"
	"slices"
	"testing"
)

func TestJobSeriesAreBoundedAndKeepAFailingJob(t *testing.T) {
	var all []Job
	for i := range MaxJobs {
		all = append(all, Job{Key: fmt.Sprint(i), Kind: "singleton"})
	}
	var l list
	l.jobs(append(all, Job{Key: "bad\xff", Kind: "singleton", Failures: 3}))
	failures := slices.DeleteFunc(l.all, func(m Metric) bool { return m.Name != "distlock_cluster_job_failures" })
	if m := failures[0]; len(failures) != MaxJobs || m.Labels["key"] != `"bad\xff"` || m.Value != 3 {
		t.Errorf("got %d series, the first of which is %+v", len(failures), m)
	}
}
