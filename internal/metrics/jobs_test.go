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

func TestKeyLabelsHaveNoControlCharacters(t *testing.T) {
	for key, want := range map[string]string{
		"a\x1b[2J": `"a\x1b[2J"`, "a\x00": `"a\x00"`, "a\r": `"a\r"`, "a\n": `"a\n"`, "\u009b": `"\u009b"`,
		"\u202e": `"\u202e"`, "\u2028": `"\u2028"`, `"a\x00"`: `"\"a\\x00\""`,
		`a "b" \c`: `a "b" \c`, "é\u00a0\ufffd": "é\u00a0\ufffd",
	} {
		if got := keyLabel(key); got != want {
			t.Errorf("%q has the label %q, want %q", key, got, want)
		}
	}
}
