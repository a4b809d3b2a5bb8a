package compat

import (
	"fmt"
	"net/url"
	"strings"
	"syscall"
	"testing"
	"time"
)

func TestCronRunsNoTickTwiceDuringAnUpdate(t *testing.T) {
	mixedWithLatest(t, func(t *testing.T, release *tree) { updateCronAndBack(t, release, setup{}) })
}

// Today's beats carry the state of the jobs, and those of the release drop it.
func TestCronRunsNoTickTwiceDuringAnUpdateWithAWitness(t *testing.T) {
	mixedWithLatest(t, func(t *testing.T, release *tree) {
		updateCronAndBack(t, release, setup{witness: serveWitness(t)})
	})
}

// updateCronAndBack runs a job in the release, then in both builds, then in the working tree, and
// back.
func updateCronAndBack(t *testing.T, release *tree, s setup) {
	members, history := leaderFirst(startCluster(t, release, 3, s)), newHistory(t)
	run := func(m *member) {
		m.call("cron", "history="+url.QueryEscape(history), nil)
		before := len(read(history))
		m.await("ten more ticks", func() bool { return strings.Count(read(history)[before:], "\n") >= 10 })
	}
	for _, m := range members {
		run(m)
	}
	for _, to := range []*tree{working, release} {
		for _, m := range []*member{members[1], members[0], members[2]} {
			m.cmd.Process.Signal(syscall.SIGTERM)
			m.awaitEnd()
			start(t, to, m)
			leaderFirst(members)
			run(m)
		}
	}
	var last int64
	for line := range strings.Lines(read(history)) {
		var name string
		var tick int64
		if _, err := fmt.Sscan(line, &name, &tick); err != nil || tick <= last {
			t.Errorf("%q follows the tick %d: %v", line, last, err)
		}
		last = tick
	}
}

// The cluster fails in the middle of an update or a rollback, so the release meets a state that is
// out of date: in the record, or in the entries that today's leader has restored from it.
func TestCronRepeatsNoTickThatRanAfterTheLastBeat(t *testing.T) {
	mixedWithLatest(t, func(t *testing.T, release *tree) {
		stale, query := runTickAfterLastBeat(t)
		for _, builds := range [][2]*tree{{release, release}, {release, working}, {working, release}} {
			t.Run(builds[0].name+" takes over, and "+builds[1].name+" has the job", func(t *testing.T) {
				w := serveWitness(t)
				w.put(stale)
				members := newMembers(t, "next-", 2, setup{ttl: updateTTL, witness: w})
				leader, worker := members[0], members[1]
				worker.args = append(worker.args, "-novote", "-expect", "0")
				leader.args = append(leader.args, "-expect", "1")
				start(t, builds[0], leader)
				start(t, builds[1], worker)
				worker.call("runtick", query, nil)
				var listed []struct{ Next, LastOK time.Time }
				worker.await("the plan of the next tick", func() bool {
					worker.call("jobs", "", &listed)
					return len(listed) == 1 && listed[0].Next.After(time.Now())
				})
				worker.call("stopjobs", "", nil) // it waits for a run
				// A run always leaves a record. Without one the list can be empty, because stopping the job
				// withdraws a first record whose commit hasn't been acknowledged yet.
				for _, job := range worker.jobs("") {
					if job.Last.Process != "" {
						t.Errorf("the tick has run again: %+v", job)
					}
				}
			})
		}
	})
}

// runTickAfterLastBeat lets today's build run a tick. It returns a record from before that run, and
// the query that starts the job.
func runTickAfterLastBeat(t *testing.T) (stale, query string) {
	w := serveWitness(t)
	m := startCluster(t, working, 1, setup{ttl: updateTTL, witness: w})[0]
	job := pendingRetry{Key: "report", Tick: time.Now().UTC().Add(2 * updateTTL).Truncate(time.Second)}
	m.call("runtick", job.query(), nil)
	m.await("a beat with the job", func() bool {
		stale = string(w.load())
		return strings.Contains(stale, `"next":"`+job.Tick.Format(time.RFC3339))
	})
	m.await("the run", func() bool { return !m.jobs(job.Key)[0].LastOK.IsZero() })
	m.kill()
	return stale, job.query()
}
