package compat

import (
	"fmt"
	"slices"
	"syscall"
	"testing"
	"time"

	witnessrecord "github.com/godistlock/distlock/internal/formation/witness/record"
)

const (
	// manyJobs is twice as many jobs as the record holds, and jobsInRecord how many it holds at least.
	manyJobs, jobsInRecord = 140, 65
	// manyPauses is how many of them are paused. They are the last by key.
	manyPauses = 6
)

func manyJobsKey(i int) string { return fmt.Sprintf("key=many/%03d", i) }

func addManyJobs(m *member) {
	tick := time.Now().UTC().Add(24 * time.Hour).Format(time.RFC3339)
	for i := range manyJobs {
		m.call("runtick", manyJobsKey(i)+"&tick="+tick, nil)
	}
	m.await("the jobs' next ticks", func() bool {
		var all []struct{ Next time.Time }
		m.call("jobs", "", &all)
		return len(all) == manyJobs && !slices.ContainsFunc(all, func(j struct{ Next time.Time }) bool { return j.Next.IsZero() })
	})
	m.call("stopjobs", "", nil)
	for i := range manyPauses {
		m.call("pause", manyJobsKey(manyJobs-1-i), nil)
	}
}

func wantManyJobs(m *member, when string, least, pauses int) {
	m.t.Helper()
	listed := m.jobs("many/")
	all, paused := len(listed), len(slices.DeleteFunc(listed, func(j jobInfo) bool { return !j.Paused }))
	if all < least || paused != pauses {
		m.t.Errorf("%s: got %d jobs and %d pauses, want at least %d and %d", when, all, paused, least, pauses)
	}
}

// After the rollback, the pages still have a pause that the release has lifted.
func TestManyJobsSurviveAnUpdateAndARollback(t *testing.T) {
	mixedWithLatest(t, func(t *testing.T, release *tree) {
		w := serveWitness(t)
		members := startCluster(t, release, 3, setup{ttl: updateTTL, witness: w})
		addManyJobs(members[0])
		for _, to := range []*tree{working, release} {
			for _, m := range members {
				m.cmd.Process.Signal(syscall.SIGTERM)
				m.awaitEnd()
				start(t, to, m)
			}
			wantManyJobs(members[0], "on "+to.name, manyJobs, manyPauses)
			if to == working {
				members[0].await("the pages", w.refersToJobPages)
			}
		}
		members[0].call("resume", manyJobsKey(manyJobs-1), nil)
		for _, m := range members {
			m.kill()
		}
		start(t, working, members...)
		wantManyJobs(members[0], "after a takeover from the release", jobsInRecord, manyPauses-1)
	})
}

func TestReleaseRestoresTheRecordsShareOfManyJobs(t *testing.T) {
	mixedWithLatest(t, func(t *testing.T, release *tree) {
		for _, signal := range []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL} {
			m := startCluster(t, working, 1, setup{ttl: updateTTL, witness: serveWitness(t)})[0]
			addManyJobs(m)
			if signal == syscall.SIGKILL {
				m.kill()
			} else {
				m.cmd.Process.Signal(signal)
				m.awaitEnd()
			}
			start(t, release, m)
			wantManyJobs(m, "after the signal "+signal.String(), jobsInRecord, manyPauses)
		}
	})
}

func TestJobsOfAStoredPageAreRestored(t *testing.T) {
	t.Parallel()
	w := serveWitness(t)
	w.putStored("running-with-job-pages")
	m := newMembers(t, "member-", 1, setup{ttl: shortTTL, witness: w})[0]
	m.args = append(m.args, "-peers", "", "-expect", "0")
	start(t, working, m)
	if got := m.jobs(""); len(got) != 2 || !got[0].Paused || !got[1].Paused {
		t.Errorf("got the jobs %+v, want the record's pause and the page's", got)
	}
}

func (w *witness) refersToJobPages() bool {
	return must(witnessrecord.Decode(w.load())).JobPages.AreUsed()
}
