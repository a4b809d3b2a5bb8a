package simulation_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/replica/store"
)

// scrape returns the values of m by "name" or "name/label", and the number of series. A histogram
// has its count under "name", and its sum under "name/sum".
func (m *member) scrape() (values map[string]float64, series int) {
	values = map[string]float64{}
	for _, x := range m.cluster().Metrics() {
		if x.Labels["member"] != m.cfg.Name || x.Labels["group"] == "" {
			m.w.errorf("%s has the labels %v", x.Name, x.Labels)
		}
		name := strings.TrimSuffix(strings.TrimPrefix(x.Name, "distlock_")+"/"+x.Labels["reason"]+x.Labels["role"], "/")
		values[name] = x.Value
		series++
		if x.Type == "histogram" {
			values[name], values[name+"/sum"] = float64(x.Count), x.Value
			series += len(x.Buckets) + 2
		}
	}
	return values, series
}

// wantMetrics checks a list of "name=value". The value of a missing metric is "none".
func (m *member) wantMetrics(list string) {
	m.w.t.Helper()
	values, _ := m.scrape()
	for pair := range strings.FieldsSeq(list) {
		name, want, _ := strings.Cut(pair, "=")
		got := "none"
		if v, ok := values[name]; ok {
			got = fmt.Sprintf("%.0f", v)
		}
		if got != want {
			m.w.errorf("%s: %s is %s, want %s", m.cfg.Name, name, got, want)
		}
	}
}

func TestVirtualMetricsOfLocks(t *testing.T) {
	virtual(t, 1, func(w *world) {
		w.add(3)
		w.startVoters(3)
		leader := w.leader()
		m := w.others(leader)[0]
		c, other, ctx := m.cluster(), leader.cluster(), w.until(time.Minute)
		first := leader.lock("k")
		time.AfterFunc(2*time.Second, func() {
			m.wantMetrics("locks_waiting=1 locks_held=0 lock_failures_total/held=0 locks_lost_total/forced=0")
			leader.wantMetrics("cluster_keys=1 cluster_holders=1 cluster_waiters=1 cluster_sessions=3 cluster_grants_total=1 cluster_releases_total=0")
			first.Unlock(ctx)
		})
		l := m.lock("k")
		cancelled, cancel := context.WithCancel(ctx)
		cancel()
		c.Lock(cancelled, "k")
		c.Lock(ctx, "k", distlock.Wait(3*time.Second))
		c.TryLock(ctx, "k")
		c.Lock(l.Context(ctx), "k")
		c.LockAll(ctx, []string{strings.Repeat("k", 1025)})
		c.Adopt(ctx, "invalid")
		c.ForceUnlock(ctx, "free") // not a lock call
		m.wantMetrics("locks_waiting=0 locks_held=1 lock_wait_seconds=1 lock_wait_seconds/sum=2 lock_hold_seconds=0")
		w.unlock(l)
		m.wantMetrics("locks_held=0 lock_hold_seconds=1 lock_hold_seconds/sum=3")

		other.ForceUnlock(ctx, m.lock("forced").Key())
		other.Adopt(ctx, m.lock("moved").Handle())
		other.Release(ctx, m.lock("released").Handle())
		c.Lock(ctx, "expired", distlock.TTL(time.Millisecond))
		l = m.lock("session")
		w.net.Isolate(m.ip)
		<-l.Done()
		c.Lock(w.until(time.Second), "k")
		m.wantMetrics("ready=0 sessions_lost_total=1")
		w.net.HealAll()
		m.lock("closed")
		c.Close()
		for reason := range strings.FieldsSeq("timeout cancelled held no_quorum deadlock limit other") {
			m.wantMetrics("lock_failures_total/" + reason + "=1")
		}
		for reason := range strings.FieldsSeq("session expired forced moved closed") {
			m.wantMetrics("locks_lost_total/" + reason + "=1")
		}
		m.wantMetrics("ready=0 locks_waiting=0 locks_held=0 lock_wait_seconds=7 lock_hold_seconds=7")

		// The markers of a cron job end by force, but that is no loss.
		other.RunCron(w.until(3500*time.Millisecond), "cron", distlock.Every(time.Second), func(context.Context, time.Time) error { return nil })
		leader.wantMetrics("locks_lost_total/forced=0 locks_held=1")
	})
}

// millisecondStore takes a millisecond for each write.
type millisecondStore struct{ store.Store }

func (s millisecondStore) StoreLogs(logs []*raft.Log) error {
	time.Sleep(time.Millisecond)
	return s.Store.StoreLogs(logs)
}

func TestVirtualMetricsFollowTheRole(t *testing.T) {
	virtual(t, 1, func(w *world) {
		w.add(5, func(m *member) {
			m.cfg.NoVote = m.i == 4
			m.hooks.Store = func(s store.Store) store.Store { return millisecondStore{s} }
		})
		w.startVoters(3)
		time.Sleep(5 * time.Second)
		leader, client := w.leader(), w.members[4]
		for _, m := range w.others(leader) {
			m.wantMetrics("ready=1 leader=0 leader_changes_total=0 rejected_peers=0 cluster_keys=none info/" + string(m.cluster().Status().Role) + "=1")
			if v, _ := m.scrape(); m != client && (v["raft_term"] == 0 || v["raft_applied_index"] == 0) {
				w.errorf("%s: got metrics %v, want nonzero raft_term and raft_applied_index", m.cfg.Name, v)
			}
		}
		client.wantMetrics("raft_term=none raft_log_write_seconds=none")
		if _, series := client.scrape(); series > 64 {
			w.errorf("a client has %d series", series)
		}
		leader.wantMetrics("leader=1 cluster_voters=3 cluster_voters_answering=3")
		v, _ := leader.scrape()
		for _, name := range []string{"raft_log_write_seconds", "cluster_commit_seconds"} {
			if mean := v[name+"/sum"] / max(v[name], 1); mean < 0.00099 || mean > 0.1 {
				w.errorf("the mean of %s is %v", name, mean)
			}
		}

		leader.crash()
		time.Sleep(4 * time.Second)
		w.leader().wantMetrics("leader=1 leader_changes_total=1 cluster_voters=3 cluster_voters_answering=3")
		client.wantMetrics("leader_changes_total=1")

		w.followingVoter().crash() // no standby is left
		time.Sleep(4 * time.Second)
		w.leader().wantMetrics("cluster_voters=3 cluster_voters_answering=2")
	})
}

func TestVirtualObserverSeesEveryKindOfCall(t *testing.T) {
	virtual(t, 1, func(w *world) {
		w.add(3)
		w.startVoters(3)
		type callerKey struct{}
		c, other, ctx := w.members[0].cluster(), w.members[1], context.WithValue(w.until(time.Minute), callerKey{}, true)
		events := make(chan string, 100)
		report := func(ctx context.Context, began time.Time, took time.Duration, fence distlock.Fence, err error, text string) {
			c.Metrics() // takes the session's mutex
			if ctx.Value(callerKey{}) == nil || (time.Since(began)-took).Abs() > 200*time.Millisecond {
				w.errorf("%s: context %v, began %v ago, took %v", text, ctx, time.Since(began), took)
			}
			for errors.Unwrap(err) != nil {
				err = errors.Unwrap(err)
			}
			events <- fmt.Sprintf("%s %v fence=%t %v", text, took.Round(time.Second), fence != 0, err)
		}
		c.Observe(distlock.Observer{})
		c.Observe(distlock.Observer{
			Waited: func(ctx context.Context, x distlock.WaitInfo) {
				report(ctx, x.Began, x.Took, x.Fence, x.Err, fmt.Sprintf("wait %v %s behind=%s", x.Keys, x.Mode, x.Behind))
			},
			Held: func(ctx context.Context, x distlock.Hold) {
				time.Sleep(100 * time.Millisecond) // Unlock and Close must wait for this
				report(ctx, x.Began, x.Took, x.Fence, x.Err, fmt.Sprintf("hold %v %s", x.Keys, x.Mode))
			},
		})
		want := func(lines ...string) {
			w.t.Helper()
			var got []string
			for len(events) > 0 {
				got = append(got, <-events)
			}
			if fmt.Sprint(got) != fmt.Sprint(lines) {
				w.errorf("got %q, want %q", got, lines)
			}
		}

		first := other.lock("k")
		c.TryLock(ctx, "k")
		want("wait [k] exclusive behind=m1 0s fence=false held by another")
		c.Lock(ctx, "k", distlock.Shared(), distlock.Wait(time.Second))
		want("wait [k] shared behind=m1 1s fence=false context deadline exceeded")
		c.Lock(ctx, "")
		want("wait [] exclusive behind= 0s fence=false invalid")
		time.AfterFunc(time.Second, func() { first.Unlock(ctx) })
		l, _ := c.LockAll(ctx, []string{"z", "k", "z"})
		want("wait [z k] exclusive behind=m1 1s fence=true <nil>")
		time.Sleep(2 * time.Second)
		w.unlock(l)
		want("hold [z k] exclusive 2s fence=true unlocked")
		w.unlock(l)
		c.Do(ctx, "do", func(context.Context, distlock.Fence) error { return nil }, distlock.Limit(2))
		want("wait [do] limit behind= 0s fence=true <nil>", "hold [do] limit 0s fence=true unlocked")
		job, cancel := context.WithCancel(ctx)
		defer cancel()
		c.RunSingleton(job, "job", func(context.Context) error { cancel(); return nil })
		want("wait [job] exclusive behind= 0s fence=true <nil>", "hold [job] exclusive 0s fence=true unlocked")

		l, _ = other.cluster().Lock(ctx, "k", distlock.Shared())
		l, _ = c.Adopt(ctx, l.Handle())
		other.cluster().ForceUnlock(ctx, "k")
		time.Sleep(time.Second)
		want("wait [k] shared behind= 0s fence=true <nil>", "hold [k] shared 0s fence=true forced to unlock")
		l.Unlock(ctx)
		closed := make(chan error, 1)
		c.Observe(distlock.Observer{Held: func(context.Context, distlock.Hold) { closed <- c.Close() }})
		c.Lock(ctx, "k")
		time.Sleep(time.Second)
		c.Close()
		want("wait [k] exclusive behind= 0s fence=true <nil>", "hold [k] exclusive 1s fence=true closed")
		<-closed
	})
}
