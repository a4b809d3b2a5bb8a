package simulation_test

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/harness/fixture"
	"github.com/godistlock/distlock/internal/sim/simnet"
	"github.com/godistlock/distlock/internal/wire"
)

const (
	shardsKey = "orders"

	// evenWithin bounds the time from a change of the processes to an even spread.
	evenWithin = 2 * time.Second
)

// shards calls RunShards in the background.
func (r *jobRecorder) shards(ctx context.Context, m *member, n int, job func(context.Context) error, opts ...distlock.LockOption) <-chan error {
	c, instance := m.cluster(), m.instance
	return r.call(func() error {
		return c.RunShards(ctx, shardsKey, n, func(ctx context.Context, shard int) error {
			l := distlock.LockFrom(ctx)
			if fence, _ := distlock.FenceFrom(ctx); l.Key() != fmt.Sprint(shardsKey, "/", shard) || fence != l.Fence() {
				r.w.errorf("shard %d runs under the lock %q with fence %d", shard, l.Key(), fence)
			}
			return r.record(ctx, jobRun{m: m, instance: instance, shard: shard}, job)
		}, opts...)
	})
}

// spread starts n shards in all the members at once, and checks that no shard has to move.
func (r *jobRecorder) spread(n int, job func(context.Context) error, members ...*member) {
	r.w.t.Helper()
	for _, m := range members {
		r.shards(context.Background(), m, n, job)
		time.Sleep(500 * time.Millisecond / time.Duration(len(members)))
	}
	r.awaitEven(evenWithin, n, members...)
	r.wantStarts(n)
}

// awaitEven waits until the members run all n shards, and their shares differ by at most one. It
// returns the shares.
func (r *jobRecorder) awaitEven(limit time.Duration, n int, members ...*member) map[*member]int {
	r.w.t.Helper()
	shares := map[*member]int{}
	r.w.within(limit, fmt.Sprintf("%d shards are even in %d processes", n, len(members)), func() bool {
		clear(shares)
		running := make([]bool, n)
		for _, run := range r.active() {
			if !run.holds() || !slices.Contains(members, run.m) {
				return false
			}
			shares[run.m]++
			running[run.shard] = true
		}
		return !slices.Contains(running, false) && !slices.ContainsFunc(members, func(m *member) bool {
			return shares[m] < n/len(members) || shares[m] > n/len(members)+1
		})
	})
	return shares
}

// wantStarts checks the total number of job starts, after enough time for a needless move.
func (r *jobRecorder) wantStarts(want int) {
	r.w.t.Helper()
	time.Sleep(evenWithin + handOverWithin)
	if got := len(r.all()); got != want {
		r.w.fatalf("jobs started %d times, want %d", got, want)
	}
}

// wantHandOvers checks that each run from number first on started just after the previous run of
// its shard had returned with the given cause.
func (r *jobRecorder) wantHandOvers(first int, cause error) {
	r.w.t.Helper()
	previous := map[int]int{}
	for i, run := range r.all() {
		if i >= first {
			old := r.ended(previous[run.shard], cause)
			// One more step puts the next process into the queue.
			r.w.wantBetween("the handover of "+run.lock.Key(), run.began.Sub(old.ended), 0, (handOverDelays+6)*jobDelay)
		}
		previous[run.shard] = i
	}
}

func TestVirtualShardsMoveOneByOneAfterTheirJobsReturn(t *testing.T) {
	virtual(t, 1, func(w *world) {
		w.startForJobs(4)
		r, ms := w.recordJobs(), w.members
		r.spread(12, stopsAfter(50*time.Millisecond), ms[:3]...)
		var jobs atomic.Int64
		joined := time.Now()
		result := r.shards(context.Background(), ms[3], 12, func(ctx context.Context) error {
			return stopsAfter(time.Duration(jobs.Add(1))*700*time.Millisecond - 650*time.Millisecond)(ctx)
		})
		r.awaitEven(evenWithin, 12, ms...)
		w.wantBetween("getting the share", time.Since(joined), time.Second, 1200*time.Millisecond)
		r.wantStarts(15)
		r.wantHandOvers(12, distlock.ErrMoved)

		w.succeeds(ms[3].leave(w.until(10 * time.Second)))
		r.wantResult(result, nil)
		r.awaitEven(handOverWithin, 12, ms[:3]...)
		r.wantStarts(18)
		r.wantHandOvers(15, distlock.ErrLeaving)
	})
}

func TestVirtualShardsStayEvenWithFewestMoves(t *testing.T) {
	virtual(t, 1, func(w *world) {
		w.startForJobs(6)
		const n = 64
		r, ms := w.recordJobs(), slices.Clone(w.members)
		w.rng.Shuffle(len(ms), func(i, j int) { ms[i], ms[j] = ms[j], ms[i] })
		r.spread(n, stopsAfter(0), ms[:4]...)
		starts := n
		var shares map[*member]int
		moved := func(shards int, members ...*member) {
			w.t.Helper()
			shares = r.awaitEven(evenWithin, n, members...)
			starts += shards
			r.wantStarts(starts)
		}
		for i := 4; i < 6; i++ {
			r.shards(context.Background(), ms[i], n, stopsAfter(0))
			moved(n/(i+1), ms[:i+1]...)
		}

		// An election could end other sessions too, so the isolated process is not the leader.
		lost := w.others(w.leader())[w.rng.IntN(5)]
		watch := w.leader().watchHolders(w.until(10*time.Second), shardsKey)
		w.net.Isolate(lost.ip)
		for holders := range watch.states {
			if len(holders) == 5 { // the session has expired
				break
			}
		}
		moved(shares[lost], w.others(lost)...)
		w.net.HealAll()
		w.unlock(lost.lock("has a session again"))
		moved(n/6, ms...)

		left := r.call(func() error { return ms[0].leave(w.until(10 * time.Second)) })
		moved(shares[ms[0]], ms[1:]...)
		r.wantResult(left, nil)
	})
}

func TestFeatureShardsUseIdleProcessAfterKill(t *testing.T) {
	virtualSeeds(t, []uint64{2}, func(w *world) {
		w.startForJobs(3)
		r, ms := w.recordJobs(), w.leaderFirstOrLast()
		r.spread(2, stopsAfter(0), ms...)
		ms[0].crash()
		r.awaitEven(ms[0].cfg.SessionTTL+time.Second+firstDeathPause, 2, ms[1:]...)
		r.wantStarts(3)
	})
}

func TestVirtualShardsStayIfProcessJoinsBriefly(t *testing.T) {
	virtual(t, 1, func(w *world) {
		w.startForJobs(3)
		r := w.recordJobs()
		r.spread(6, stopsAfter(0), w.members[:2]...)
		r.wantResult(r.shards(w.until(800*time.Millisecond), w.members[2], 6, w.forbiddenJob), nil)
		r.wantStarts(6)
	})
}

func TestVirtualShardsRestartOnlyFailingJob(t *testing.T) {
	virtual(t, 1, func(w *world) {
		w.startForJobs(1)
		r, m := w.recordJobs(), w.members[0]
		r.shards(context.Background(), m, 3, func(ctx context.Context) error {
			if distlock.LockFrom(ctx).Key() == "orders/1" {
				return io.EOF
			}
			return stopsAfter(0)(ctx)
		})
		for i := range 3 {
			pause, previous, run := time.Second<<i, r.started(2+i, m), r.started(3+i, m)
			w.wantBetween("the pause", run.began.Sub(previous.began), pause, pause+handOverWithin)
			if run.shard != 1 {
				w.errorf("shard %d was restarted", run.shard)
			}
		}
	})
}

func TestVirtualShardsContinueAfterForceUnlock(t *testing.T) {
	virtual(t, 1, func(w *world) {
		c, r := w.startForJobs(3), w.recordJobs()
		r.spread(6, stopsAfter(0), w.members...)
		for _, key := range []string{"orders/1", "orders", "orders/shards"} {
			w.succeeds(c.ForceUnlock(w.until(time.Second), key))
			synctest.Wait()
			r.awaitEven(evenWithin, 6, w.members...)
		}
	})
}

func TestVirtualShardsWithAnotherCountWait(t *testing.T) {
	virtual(t, 1, func(w *world) {
		w.startForJobs(3)
		r := w.recordJobs()
		r.spread(64, stopsAfter(0), w.members[:2]...)
		// The last process stops more slowly than the new ones retry and start.
		r.shards(context.Background(), w.members[2], 64, stopsAfter(3*time.Second))
		last := w.members[2].instance
		newJob := func(ctx context.Context) error {
			if slices.ContainsFunc(r.active(), func(run jobRun) bool { return run.instance == last }) {
				w.errorf("a job of the 128 started before the last of the 64 had returned")
			}
			return stopsAfter(0)(ctx)
		}
		for i, m := range w.members {
			r.awaitEven(evenWithin, 64, w.members[i:]...)
			w.succeeds(m.leave(w.until(10 * time.Second)))
			w.startVoters(3)
			r.shards(context.Background(), m, 128, newJob)
		}
		r.awaitEven(2*evenWithin, 128, w.members...)
		warnings := 0
		for _, line := range w.logs.take() {
			if line.member == 0 && strings.Contains(line.String(), "another number of shards") {
				warnings++
			}
		}
		if warnings != 1 {
			w.errorf("the first new process logged %d warnings within a minute, want 1", warnings)
		}
	})
}

func TestVirtualShardsCheckArguments(t *testing.T) {
	virtual(t, 1, func(w *world) {
		c, r, m, ctx := w.startForJobs(1), w.recordJobs(), w.members[0], w.until(2*time.Second)
		r.wantResult(r.shards(ctx, m, 0, w.forbiddenJob), distlock.ErrInvalid)
		r.wantResult(r.shards(ctx, m, 1025, w.forbiddenJob), distlock.ErrLimit)
		fixture.WantError(w.t, "several faults", c.RunShards(ctx, "", -1, nil, distlock.Shared()), distlock.ErrInvalid, "key", "-1", "nil", "Shared")
		var started atomic.Int64
		job := func(ctx context.Context, _ int) error {
			started.Add(1)
			return stopsAfter(0)(ctx)
		}
		longest := strings.Repeat("k", wire.MaxKey-len("/shards"))
		fixture.WantError(w.t, "a long key", c.RunShards(ctx, longest+"k", 1, job), distlock.ErrLimit)
		if err := c.RunShards(ctx, longest, 1024, job); err != nil || started.Load() != 1024 {
			w.errorf("RunShards at its limits started %d jobs and returned %v", started.Load(), err)
		}
		for i := range 2 { // the key can be used again after a call has returned
			ctx := w.until(2 * time.Second)
			result := r.shards(ctx, m, 1, stopsAfter(0), distlock.Value([]byte("url")), distlock.Caller())
			h := m.wantHolders("orders/0", r.started(i, m).lock)[0]
			if h.Member != "m0" || string(h.Value) != "url" || !strings.Contains(h.Caller, "shards_test.go") {
				w.errorf("the holder is %+v", h)
			}
			r.wantResult(r.shards(ctx, m, 1, w.forbiddenJob), distlock.ErrInvalid)
			r.wantResult(result, nil)
			m.wantOnlyRecords()
		}
	})
}

func TestVirtualShardsResumeBesideAJobThatHangs(t *testing.T) {
	virtual(t, 1, func(w *world) {
		w.add(3)
		w.startVoters(3)
		m, hangs := w.members[0], make(chan struct{})
		defer close(hangs)
		var running atomic.Int32
		go m.cluster().RunShards(w.t.Context(), "orders", 4, func(ctx context.Context, shard int) error {
			running.Add(1)
			<-ctx.Done()
			running.Add(-1)
			if shard == 0 {
				<-hangs
			}
			return nil
		})
		w.within(2*time.Second, "the shards start", func() bool { return running.Load() == 4 })
		w.net.Isolate(m.ip)
		w.within(3*time.Second, "the session is lost", func() bool { return running.Load() == 0 })
		w.net.HealAll()
		w.within(10*time.Second, "the shards resume", func() bool { return running.Load() == 4 })
	})
}

func TestVirtualCooldownDelaysAnotherNumberOfShards(t *testing.T) {
	virtual(t, 1, func(w *world) {
		w.startForJobs(3)
		r, followers := w.recordJobs(), w.others(w.leader())
		cooldown := distlock.Cooldown(8 * time.Second)
		r.shards(context.Background(), followers[0], 2, stopsAfter(7*time.Second), cooldown)
		r.awaitEven(evenWithin, 2, followers[0])
		r.shards(context.Background(), followers[1], 4, stopsAfter(0), cooldown)
		_ = followers[0].leave(w.until(time.Second)) // reports the jobs that still run
		time.Sleep(4 * time.Second)
		for _, run := range r.all()[2:] {
			w.errorf("shard %d started during the cooldown", run.shard)
		}
		r.awaitEven(10*time.Second, 4, followers[1])
	})
}

// A process joins a fleet with ten shards each, and only its own share moves. The test logs the
// leader's load. DISTLOCK_FLEET sets the number of processes.
func TestLongShardsInFleet(t *testing.T) {
	onlyInLongTier(t)
	processes := fleetSize(t, 12)
	virtual(t, 1, func(w *world) {
		const window = 5 * time.Second
		n := 10 * processes
		w.net.SetDelays(jobDelay, 0)
		w.startFleet(processes + 1)
		r, leader := w.recordJobs(), w.leader()
		var sent, writes atomic.Int64
		w.net.Tap(func(x simnet.Write) (int, simnet.Action) {
			if x.From == leader.ip {
				sent.Add(int64(len(x.Data)))
				writes.Add(1)
			}
			return 0, simnet.Deliver
		})
		measure := func(what string, f func()) {
			began, dials := time.Now(), dialsOf(w.members)
			sent.Store(0)
			writes.Store(0)
			f()
			time.Sleep(window - time.Since(began))
			w.t.Logf("%s: in %s the leader sends %d kB in %d writes; members dial %d times",
				what, time.Since(began), sent.Load()/1000, writes.Load(), dialsOf(w.members)-dials)
		}
		measure("all start", func() { r.spread(n, stopsAfter(0), w.members[:processes]...) })
		measure("idle", func() {})
		measure("one joins", func() {
			began := time.Now()
			r.shards(context.Background(), w.members[processes], n, stopsAfter(0))
			r.awaitEven(evenWithin, n, w.members...)
			w.t.Logf("even after %s and %d moves", time.Since(began), len(r.all())-n)
			r.wantStarts(n + n/(processes+1))
		})
	})
}
