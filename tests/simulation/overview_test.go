package simulation_test

import (
	"context"
	"errors"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/bootstrap/advice"
	"github.com/godistlock/distlock/internal/dashboard/diagnose"
	"github.com/godistlock/distlock/internal/harness/testhook"
	"github.com/godistlock/distlock/internal/node"
	"github.com/godistlock/distlock/internal/replica/store"
)

func (m *member) ownNode() *node.Node { return testhook.Inspect(m.cluster()).Node }

// overview returns the overview of m. It must not take longer than 700 ms.
func (m *member) overview() diagnose.Overview {
	began := time.Now()
	o := m.ownNode().Dashboard.Overview(context.Background())
	if took := time.Since(began); took > 700*time.Millisecond {
		m.w.errorf("%s: an overview took %s", m.cfg.Name, took)
	}
	return o
}

// awaitOverview waits until each pattern matches a line "id: text help" or "event: text".
func (m *member) awaitOverview(limit time.Duration, patterns ...string) diagnose.Overview {
	m.w.t.Helper()
	for began := time.Now(); ; time.Sleep(500 * time.Millisecond) {
		o := m.overview()
		text := "verdict: " + o.Verdict.Text
		for _, f := range o.Findings {
			text += "\n" + f.ID + ": " + f.Text + " " + f.Help
		}
		for _, e := range o.Events {
			text += "\nevent: " + e.Text
		}
		i := slices.IndexFunc(patterns, func(p string) bool { return !regexp.MustCompile(p).MatchString(text) })
		if i < 0 {
			m.w.note("overview of %s:\n%s", m.cfg.Name, text)
			return o
		}
		if time.Since(began) >= limit {
			m.w.fatalf("%s: no %q in the overview:\n%s", m.cfg.Name, patterns[i], text)
		}
	}
}

func (m *member) wantForce(key string, fence distlock.Fence, want error) {
	m.w.t.Helper()
	err := m.ownNode().Dashboard.Force(context.Background(), testhook.Inspect(m.cluster()).Sessions.Revoke, "anna", key, uint64(fence))
	if !errors.Is(err, want) {
		m.w.fatalf("force %q: got %v, want %v", key, err, want)
	}
}

func fourthIsClient(m *member) { m.cfg.NoVote = m.i == 3 }

func TestVirtualOverviewOfAStuckKeyAndALeaderChange(t *testing.T) {
	virtual(t, 1, func(w *world) {
		w.add(4, restarts, fourthIsClient)
		w.startVoters(3)
		client, lead := w.members[3], w.leader()
		holder, name := w.others(lead)[0], lead.cfg.Name
		time.Sleep(time.Until(time.Now().Truncate(5 * time.Second).Add(6 * time.Second))) // within a step
		held := holder.lockWith("sku-42", distlock.Caller(), distlock.Value([]byte("order 7")))
		lead.lock("other")
		for range 3 {
			_, _ = client.cluster().Lock(w.until(100*time.Millisecond), "sku-42")
		}
		time.Sleep(5 * time.Second)
		for _, m := range w.members {
			if calls := m.ownNode().Dashboard.Calls.Load(); calls != 0 {
				w.errorf("%s answered %d calls while no page was open", m.cfg.Name, calls)
			}
		}

		var pollers sync.WaitGroup
		for i := range 40 {
			pollers.Go(func() {
				for range 30 {
					o := w.members[i%4].overview()
					listsAllMembers := len(o.Members) == 4 && o.Members[0].Name == name
					if !o.Proven || len(o.Findings) > 0 || !listsAllMembers {
						w.errorf("a healthy cluster: %+v", o)
						return
					}
					time.Sleep(100 * time.Millisecond)
				}
			})
		}
		pollers.Wait()
		if d := lead.ownNode().Dashboard; d.Builds.Load() != 3 || d.Calls.Load() != 3*4 {
			w.errorf("%d views for %d calls in 3 s, want 3 for 12", d.Builds.Load(), d.Calls.Load())
		}

		stuck := `stuck: sku-42: held by ` + holder.cfg.Name + ` .* 3 requests gave up, 0 are waiting. Check .*_test.go:\d+`
		before := client.awaitOverview(5*time.Second, stuck, "event: cluster opened").History
		lead.crash()
		after := client.awaitOverview(15*time.Second, stuck, "one-left: 2 of 3 .* Start "+name+" again",
			"lost: Session of "+name+" expired; 1 lock released", "event: leader "+name+" failed", `event: m. became leader \(.* s without`).History
		n := len(before.Grants)
		wasCounted := slices.Contains(before.Grants, 2) && slices.Contains(before.GaveUp, 3)
		wasKept := slices.Equal(before.Grants, after.Grants[:n]) && slices.Equal(before.GaveUp, after.GaveUp[:n])
		if !wasCounted || !wasKept {
			w.errorf("history of the old leader: %v; of the new leader: %v", before, after)
		}
		w.start()
		o := client.awaitOverview(5*time.Second, "event: "+name+" became (standby|voter)")
		if len(o.Members) != 4 || slices.ContainsFunc(o.Members, func(m diagnose.Member) bool { return m.State != diagnose.Alive }) {
			w.errorf("members after the restart: %+v", o.Members)
		}

		page, err := client.ownNode().Dashboard.Keys(context.Background(), diagnose.KeyQuery{Prefix: "sku", Values: true})
		if err != nil || len(page.Keys) != 1 || page.Keys[0].Holders[0].Value != "order 7" {
			w.fatalf("keys: %+v, %v", page, err)
		}
		client.wantForce("free", held.Fence(), diagnose.ErrFree)
		client.wantForce("sku-42", held.Fence()+1, diagnose.ErrConflict)
		w.succeeds(held.Err())
		client.wantForce("sku-42", held.Fence(), nil)
		next := client.lock("sku-42")
		wantDone(w.t, held, distlock.ErrForced)
		client.pause() // Force does not wait for this holder
		holder.wantForce("sku-42", next.Fence(), nil)
		client.thaw()
		holder.awaitOverview(3*time.Second, "event: lock sku-42 force-unlocked; holder was "+holder.cfg.Name+" .*m3")
		if !regexp.MustCompile("lock forced.*operator=anna key=sku-42 member=m3").MatchString(w.logs.String()) {
			w.errorf("the log does not name operator, key and holder")
		}
	})
}

// In odd seeds a memory cluster loses two voters, and one of them restarts. In even seeds a durable
// cluster is partitioned from two voters and a standby.
func TestVirtualOverviewOfALostMajority(t *testing.T) {
	virtual(t, 2, func(w *world) {
		durable := w.seed%2 == 0
		if durable {
			w.add(5, onDisk, fourthIsClient)
		} else {
			w.add(4, fourthIsClient)
		}
		w.startVoters(3)
		w.awaitRoles(20*time.Second, 3, len(w.members)-4, 1)
		client, servers := w.members[3], append(w.withRole(distlock.Voter), w.withRole(distlock.Standby)...)
		survivor, lost := servers[0], servers[1:]
		client.lock("k")
		client.overview()
		for _, m := range lost {
			if durable {
				w.net.Isolate(m.ip)
			}
			m.crash()
		}
		for _, m := range w.running() {
			o := m.awaitOverview(8*time.Second, "no-majority: No locks .*"+lost[0].cfg.Name+".*"+lost[1].cfg.Name+".* Start ")
			showsOldState := !o.Proven && !o.Stale.IsZero() && o.Now.Keys == 1
			if !showsOldState || o.Voters != (diagnose.Voters{All: 3, Answering: 1, Needed: 2}) || o.Gone != nil {
				w.errorf("without a leader: %+v", o)
			}
		}
		if !durable {
			lost[0].begin()
			lost = lost[1:]
		}
		var gone []string
		for _, m := range lost {
			gone = append(gone, m.cfg.Name)
		}
		slices.Sort(gone)
		wantConflict := func(names ...string) {
			if err := client.ownNode().Dashboard.ConfirmGone(context.Background(), "anna", names); !errors.Is(err, diagnose.ErrConflict) {
				w.fatalf("reform with %q: %v", names, err)
			}
		}
		wantConflict(gone...) // too early
		client.awaitOverview(35*time.Second, "gone: .* still running: "+strings.Join(gone, ", ")+`\.`)
		if reason := survivor.cluster().Status().Reason; !durable && strings.Contains(reason, servers[1].cfg.Name) {
			w.errorf("a restarted voter is listed as missing: %s", reason)
		}
		wantConflict()
		wantConflict(append(gone, "other")...)
		began := time.Now()
		err := client.ownNode().Dashboard.ConfirmGone(context.Background(), "anna", gone)
		accepted := err == nil || durable && errors.Is(err, diagnose.ErrPending)
		if !accepted || time.Since(began) >= time.Second {
			w.fatalf("reform after %s: %v", time.Since(began), err)
		}
		client.awaitOverview(20*time.Second, "verdict: Locks are granted", "event: cluster reformed from m3")
	})
}

func TestVirtualOverviewOfAnIsolatedClient(t *testing.T) {
	virtual(t, 1, func(w *world) {
		w.add(4, fourthIsClient)
		w.startVoters(3)
		client := w.members[3]
		client.lock("k")
		w.net.Isolate(client.ip)
		client.awaitOverview(15*time.Second, "no-majority: m3 cannot reach any other process")
		time.Sleep(advice.GoneAfter)
		err := client.ownNode().Dashboard.ConfirmGone(context.Background(), "anna", []string{"m0", "m1", "m2"})
		if o := client.overview(); o.Gone != nil || !errors.Is(err, diagnose.ErrConflict) {
			w.errorf("gone: %q; reform: %v", o.Gone, err)
		}
		w.net.HealAll()
		client.awaitOverview(time.Minute, "verdict: Locks are granted")
	})
}

// delayedStore delays the next log write after slow was set.
type delayedStore struct {
	store.Store
	slow *atomic.Bool
}

func (s delayedStore) StoreLogs(logs []*raft.Log) error {
	if s.slow.Swap(false) {
		time.Sleep(120 * time.Millisecond)
	}
	return s.Store.StoreLogs(logs)
}

func TestVirtualOverviewOfAnIncompleteCluster(t *testing.T) {
	virtual(t, 1, func(w *world) {
		var slow [3]atomic.Bool
		w.add(3, onDisk, func(m *member) {
			m.cfg.Expect, m.cfg.SessionTTL = 2, 10*time.Second
			m.hooks.Store = func(s store.Store) store.Store { return delayedStore{s, &slow[m.i]} }
		})
		callStartOn(w.members[:2]...)
		lead := w.leader()
		lead.awaitOverview(2*time.Second, `grace-period: .* from \d`)
		follower := w.others(lead)[0]
		w.waitReady(follower.cluster())
		slow[follower.i].Store(true)
		follower.lock("k")
		lead.awaitOverview(15*time.Second, "disk: The disk on "+follower.cfg.Name+" is slow: a log write took 120 ms")
		time.Sleep(45 * time.Second)
		lead.awaitOverview(20*time.Second, "voters: The cluster has . of 3 voters")
		w.members[2].cfg.Group = "other"
		w.members[2].begin()
		follower.awaitOverview(5*time.Second, "rejected-peers: 10.0.0.3")
	})
}

func TestVirtualOverviewOfTwoClusters(t *testing.T) {
	virtual(t, 1, func(w *world) {
		w.add(2, func(m *member) { m.cfg.Expect = 1 })
		w.net.Isolate(w.members[0].ip)
		w.start()
		for _, m := range w.members {
			m.lock("k")
		}
		w.net.HealAll()
		w.members[0].awaitOverview(2*time.Minute, "two-clusters: m1 forms")
	})
}

func TestVirtualRepairedConflictDoesNotReturnWhenTheProcessLeaves(t *testing.T) {
	virtual(t, 1, func(w *world) {
		w.add(2, func(m *member) { m.cfg.Expect = 1 })
		kept, other := w.members[0], w.members[1]
		w.net.Isolate(kept.ip)
		w.start()
		kept.lock("k")
		other.lock("k")
		w.net.HealAll()
		kept.awaitOverview(2*time.Minute, "two-clusters: m1 forms")
		other.crash()
		kept.awaitOverview(5*time.Second, "verdict: Locks are granted") // although gossip remembers m1
		other.cfg.NoVote = true
		w.start()
		kept.awaitOverview(5*time.Second, "verdict: Locks are granted")
		w.succeeds(other.leave(w.until(time.Minute)))
		time.Sleep(3 * time.Second)
		kept.awaitOverview(0, "verdict: Locks are granted")
	})
}

// After a reboot nothing proves the death of the earlier processes, so their sessions keep the
// names for one SessionTTL, although the cluster has a leader.
func TestVirtualOverviewAfterAPowerCut(t *testing.T) {
	virtual(t, 2, func(w *world) {
		w.add(3, onDisk, defaultSessionTTL)
		w.startVoters(3)
		for _, m := range w.members {
			m.crash()
		}
		callStartOn(w.members...)
		w.members[0].awaitOverview(5*time.Second, "no-session: m0 has no session yet")
		for _, m := range w.members {
			m.awaitOverview(15*time.Second, "verdict: Locks are granted")
			if _, err := m.cluster().TryLock(w.until(100*time.Millisecond), m.cfg.Name); err != nil {
				w.errorf("%s says that locks are granted, but: %v", m.cfg.Name, err)
			}
		}
	})
}

// With a witness the leader drops a dead voter, so all voters that are left answer.
func TestVirtualOverviewOfADroppedVoter(t *testing.T) {
	withWitness(t, func(w witnessed) {
		all := w.three()
		dead, survivor := all[0], all[1]
		dead.lock("k")
		dead.crash()
		time.Sleep(time.Minute)
		name := dead.cfg.Name
		first := "^verdict: .*a single failure.*\nvoters: The cluster has 2 of 3 voters. " + name + " is missing.* Start " + name + " again"
		survivor.awaitOverview(0, first, "\nlost: ")
		w.wantPage(survivor.cluster(), "", nil, "Voters 2 of 3, quorum 2", http.StatusOK)

		dead.callStart()
		w.within(20*time.Second, "three voters", func() bool { return w.voterCount() == 3 })
		survivor.awaitOverview(5*time.Second, "^verdict: .*has lost its locks")
		all[2].crash()
		survivor.awaitOverview(time.Minute, "voters: The cluster has 2 of 3 voters. "+all[2].cfg.Name+" is missing")
	})
}
