package compat

import (
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
)

func TestFailureAndRetrySurviveARestartIntoTheOtherBuild(t *testing.T) {
	mixedWithLatest(t, func(t *testing.T, release *tree) {
		for _, builds := range [][2]*tree{{release, working}, {working, release}} {
			from, to := builds[0], builds[1]
			w := serveWitness(t)
			m := startCluster(t, from, 1, setup{ttl: updateTTL, witness: w})[0]
			retry := newPendingRetry(m, "export")
			m.cmd.Process.Signal(syscall.SIGTERM)
			m.awaitEnd()
			hasText := strings.Contains(string(w.load()), "out of ink")
			if from == working && hasText {
				t.Errorf("got the record %s, want no error text", w.load())
			}
			start(t, to, m)
			if got := m.jobs(retry.Key); len(got) != 1 || got[0].Last.Err == "" || hasText && got[0].Last.Err != "out of ink" {
				t.Errorf("%s after %s: got %+v, want the saved failure", to.name, from.name, got)
			}
			retry.use(m)
		}
	})
}

// takeOverCrashLoop returns the jobs that build restores from a record with deaths.
func takeOverCrashLoop(t *testing.T, build *tree) []jobInfo {
	w := serveWitness(t)
	w.put(withYoungJobs(storedRecords()["running-with-deaths"]))
	m := newMembers(t, "member-", 1, setup{ttl: shortTTL, witness: w})[0]
	m.args = append(m.args, "-peers", "", "-expect", "0")
	start(t, build, m)
	return m.jobs("")
}

func TestDeathsOfAStoredRecordAreRestored(t *testing.T) {
	t.Parallel()
	got := takeOverCrashLoop(t, working)
	if len(got) != 3 || got[0].Last.Err == "" || !strings.Contains(got[1].Last.Err, "died") || !strings.Contains(got[2].Last.Err, "died") {
		t.Errorf("got %+v, want a failed cron job and two jobs whose process died", got)
	}
}

func TestReleaseIgnoresSavedDeaths(t *testing.T) {
	mixedWithLatest(t, func(t *testing.T, release *tree) {
		if got := takeOverCrashLoop(t, release); len(got) != 3 || got[0].Last.Err == "" || got[1].Paused || got[2].Paused {
			t.Errorf("got %+v, want a failed cron job and two jobs that can run", got)
		}
	})
}

// During an update or a rollback, one build has saved the jobs, and the other takes over and
// restores them. The first build then reads and changes what was restored.
func TestJobsSurviveATakeoverDuringUpdate(t *testing.T) {
	mixedWithLatest(t, func(t *testing.T, release *tree) {
		var cases sync.WaitGroup // they mostly wait, so together they count as one parallel test
		defer cases.Wait()
		cases.Go(func() { t.Run("update", func(t *testing.T) { takeOverJobs(t, release, working) }) })
		cases.Go(func() { t.Run("rollback", func(t *testing.T) { takeOverJobs(t, working, release) }) })
	})
}

func takeOverJobs(t *testing.T, from, to *tree) {
	w := serveWitness(t)
	members := startCluster(t, from, 3, setup{ttl: updateTTL, witness: w})
	order := leaderFirst(members)
	lost, updated := order[:2], order[2]
	updated.cmd.Process.Signal(syscall.SIGTERM)
	updated.awaitEnd()
	start(t, to, updated)
	paused := newPausedJobs(lost[0], "paused/")
	updated.await("both pauses in the witness", func() bool { return strings.Count(string(w.load()), `"paused":true`) == 2 })
	was := w.record()
	for _, m := range lost {
		m.kill()
	}
	updated.await("the takeover", func() bool { return w.record().Cluster != was.Cluster })
	awaitReady(updated)
	start(t, from, lost...)

	wantPaused := func(want bool) {
		t.Helper()
		for _, m := range members {
			if got := m.jobs(paused.Prefix); slices.ContainsFunc(got, func(j jobInfo) bool { return j.Paused != want }) || len(got) != 2 {
				t.Errorf("%s lists %+v, want two jobs with Paused %t", m.name, got, want)
			}
		}
	}
	wantPaused(true)
	lost[0].call("runjobs", "prefix="+paused.Prefix, nil)
	for i, m := range []*member{lost[1], updated} {
		m.call("resume", "key="+paused.Listed[i].Key, nil)
	}
	lost[0].await("a run of the resumed cron job", func() bool { return !lost[0].jobs(paused.Prefix)[0].LastOK.IsZero() })
	wantPaused(false)
}
