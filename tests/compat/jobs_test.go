package compat

import (
	"reflect"
	"slices"
	"strings"
	"time"
)

// jobInfo has the fields of distlock.JobInfo that must survive an update.
type jobInfo struct {
	Key, Kind string
	Running   []string
	Paused    bool
	Last      struct {
		Process, Err         string
		Tick, Started, Ended time.Time
	}
	LastOK time.Time
}

func (m *member) jobs(prefix string) (list []jobInfo) {
	m.t.Helper()
	m.call("jobs", "", &list)
	return slices.DeleteFunc(list, func(j jobInfo) bool { return !strings.HasPrefix(j.Key, prefix) })
}

// pausedJobs has the records of a cron job that has succeeded and of a singleton that has failed.
// Both are paused, so their records do not change. Their keys begin with Prefix.
type pausedJobs struct {
	Prefix string
	Listed []jobInfo
}

func newPausedJobs(m *member, prefix string) *pausedJobs {
	m.t.Helper()
	p := &pausedJobs{Prefix: prefix}
	m.call("runjobs", "prefix="+prefix, nil)
	m.await("a success and a failure", func() bool {
		list := m.jobs(prefix)
		return len(list) == 2 && !list[0].LastOK.IsZero() && list[1].Last.Err != ""
	})
	m.call("pause", "key="+prefix+"cron", nil)
	m.call("pause", "key="+prefix+"singleton", nil)
	m.call("stopjobs", "", nil)
	p.Listed = m.jobs(prefix)
	if len(p.Listed) != 2 || !p.Listed[0].Paused || !p.Listed[1].Paused {
		m.t.Fatalf("the listing lacks a paused job: %+v", p.Listed)
	}
	return p
}

// check verifies through m that the records are unchanged.
func (p *pausedJobs) check(m *member) {
	m.t.Helper()
	if got := m.jobs(p.Prefix); !reflect.DeepEqual(got, p.Listed) {
		m.t.Errorf("%s lists\n%+v\nand before the update it was\n%+v", m.cmd.Path, got, p.Listed)
	}
}

// use checks the records, and then ends the pauses.
func (p *pausedJobs) use(m *member) {
	m.t.Helper()
	p.check(m)
	for _, job := range p.Listed {
		m.call("resume", "key="+job.Key, nil)
		if got := m.jobs(job.Key); len(got) != 1 || got[0].Paused || got[0].Last != job.Last {
			m.t.Errorf("after ResumeJob, %+v is listed as %+v", job, got)
		}
	}
}

// pendingRetry is a cron job that no process runs, and whose only tick waits for its retry.
type pendingRetry struct {
	Key  string
	Tick time.Time
}

func newPendingRetry(m *member, key string) pendingRetry {
	m.t.Helper()
	p := pendingRetry{Key: key, Tick: time.Now().UTC().Add(3 * time.Second).Truncate(time.Second)}
	m.call("runtick", p.query()+"&fails", nil)
	m.await("a failure", func() bool {
		list := m.jobs(key)
		return len(list) == 1 && list[0].Last.Err != ""
	})
	m.call("stopjobs", "", nil)
	return p
}

func (p pendingRetry) query() string { return "key=" + p.Key + "&tick=" + p.Tick.Format(time.RFC3339) }

// use starts the job in m, which must run the tick again.
func (p pendingRetry) use(m *member) {
	m.t.Helper()
	m.call("runtick", p.query(), nil)
	m.await("the retry of "+p.Key, func() bool {
		list := m.jobs(p.Key)
		return len(list) == 1 && !list[0].LastOK.IsZero() && list[0].Last.Tick.Equal(p.Tick)
	})
}
