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
	"github.com/godistlock/distlock/internal/sim/simnet"
	"github.com/godistlock/distlock/internal/testkit/fixture"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/tests/simulation/world"
)

const shardsKey = "orders"

// shards calls RunShards in the background.
func (r *jobRecorder) shards(ctx context.Context, m *world.Member, n int, job func(context.Context) error, opts ...distlock.LockOption) <-chan error {
	c, instance := m.Cluster(), m.Instance
	return r.call(func() error {
		return c.RunShards(ctx, shardsKey, n, func(ctx context.Context, shard int) error {
			l := distlock.LockFrom(ctx)
			if fence, _ := distlock.FenceFrom(ctx); l.Key() != fmt.Sprint(shardsKey, "/", shard) || fence != l.Fence() {
				r.w.Errorf("shard %d runs under the lock %q with fence %d", shard, l.Key(), fence)
			}
			return r.record(ctx, jobRun{m: m, instance: instance, shard: shard}, job)
		}, opts...)
	})
}

// spread starts n shards in all the members at once, and checks that no shard has to move.
func (r *jobRecorder) spread(n int, job func(context.Context) error, members ...*world.Member) {
	r.w.T.Helper()
	for _, m := range members {
		r.shards(context.Background(), m, n, job)
		time.Sleep(500 * time.Millisecond / time.Duration(len(members)))
	}
	r.awaitEven(world.EvenWithin, n, members...)
	r.wantStarts(n)
}

// awaitEven waits until the members run all n shards, and their shares differ by at most one. It
// returns the shares.
func (r *jobRecorder) awaitEven(limit time.Duration, n int, members ...*world.Member) map[*world.Member]int {
	r.w.T.Helper()
	shares := map[*world.Member]int{}
	r.w.Within(limit, fmt.Sprintf("%d shards are even in %d processes", n, len(members)), func() bool {
		clear(shares)
		running := make([]bool, n)
		for _, run := range r.active() {
			if !run.holds() || !slices.Contains(members, run.m) {
				return false
			}
			shares[run.m]++
			running[run.shard] = true
		}
		return !slices.Contains(running, false) && !slices.ContainsFunc(members, func(m *world.Member) bool {
			return shares[m] < n/len(members) || shares[m] > n/len(members)+1
		})
	})
	return shares
}

// wantStarts checks the total number of job starts, after enough time for a needless move.
func (r *jobRecorder) wantStarts(want int) {
	r.w.T.Helper()
	time.Sleep(world.EvenWithin + handOverWithin)
	if got := len(r.all()); got != want {
		r.w.Fatalf("jobs started %d times, want %d", got, want)
	}
}

// wantHandOvers checks that each run from number first on started just after the previous run of
// its shard had returned with the given cause.
func (r *jobRecorder) wantHandOvers(first int, cause error) {
	r.w.T.Helper()
	previous := map[int]int{}
	for i, run := range r.all() {
		if i >= first {
			old := r.ended(previous[run.shard], cause)
			// One more step puts the next process into the queue.
			r.w.WantBetween("the handover of "+run.lock.Key(), run.began.Sub(old.ended), 0, (handOverDelays+6)*jobDelay)
		}
		previous[run.shard] = i
	}
}

func TestVirtualShardsMoveOneByOneAfterTheirJobsReturn(t *testing.T) {
	world.Run(t, 1, func(w *world.World) {
		startForJobs(w, 4)
		r, ms := recordJobs(w), w.Members
		r.spread(12, stopsAfter(50*time.Millisecond), ms[:3]...)
		var jobs atomic.Int64
		joined := time.Now()
		result := r.shards(context.Background(), ms[3], 12, func(ctx context.Context) error {
			return stopsAfter(time.Duration(jobs.Add(1))*700*time.Millisecond - 650*time.Millisecond)(ctx)
		})
		r.awaitEven(world.EvenWithin, 12, ms...)
		w.WantBetween("getting the share", time.Since(joined), time.Second, 1200*time.Millisecond)
		r.wantStarts(15)
		r.wantHandOvers(12, distlock.ErrMoved)

		w.Succeeds(ms[3].Leave(w.Until(10 * time.Second)))
		r.wantResult(result, nil)
		r.awaitEven(handOverWithin, 12, ms[:3]...)
		r.wantStarts(18)
		r.wantHandOvers(15, distlock.ErrLeaving)
	})
}

func TestVirtualShardsStayEvenWithFewestMoves(t *testing.T) {
	world.Run(t, 1, func(w *world.World) {
		startForJobs(w, 6)
		const n = 64
		r, ms := recordJobs(w), slices.Clone(w.Members)
		w.Rand.Shuffle(len(ms), func(i, j int) { ms[i], ms[j] = ms[j], ms[i] })
		r.spread(n, stopsAfter(0), ms[:4]...)
		starts := n
		var shares map[*world.Member]int
		moved := func(shards int, members ...*world.Member) {
			w.T.Helper()
			shares = r.awaitEven(world.EvenWithin, n, members...)
			starts += shards
			r.wantStarts(starts)
		}
		for i := 4; i < 6; i++ {
			r.shards(context.Background(), ms[i], n, stopsAfter(0))
			moved(n/(i+1), ms[:i+1]...)
		}

		// An election could end other sessions too, so the isolated process is not the leader.
		lost := w.Others(w.Leader())[w.Rand.IntN(5)]
		watch := watchHolders(w.Leader(), w.Until(10*time.Second), shardsKey)
		w.Net.Isolate(lost.IP)
		for holders := range watch.states {
			if len(holders) == 5 { // the session has expired
				break
			}
		}
		moved(shares[lost], w.Others(lost)...)
		w.Net.HealAll()
		w.Unlock(lost.Lock("has a session again"))
		moved(n/6, ms...)

		left := r.call(func() error { return ms[0].Leave(w.Until(10 * time.Second)) })
		moved(shares[ms[0]], ms[1:]...)
		r.wantResult(left, nil)
	})
}

func TestFeatureShardsUseIdleProcessAfterKill(t *testing.T) {
	world.RunSeeds(t, []uint64{2}, func(w *world.World) {
		startForJobs(w, 3)
		r, ms := recordJobs(w), leaderFirstOrLast(w)
		r.spread(2, stopsAfter(0), ms...)
		ms[0].Crash()
		r.awaitEven(ms[0].Config.SessionTTL+time.Second+firstDeathPause, 2, ms[1:]...)
		r.wantStarts(3)
	})
}

func TestVirtualShardsStayIfProcessJoinsBriefly(t *testing.T) {
	world.Run(t, 1, func(w *world.World) {
		startForJobs(w, 3)
		r := recordJobs(w)
		r.spread(6, stopsAfter(0), w.Members[:2]...)
		r.wantResult(r.shards(w.Until(800*time.Millisecond), w.Members[2], 6, forbiddenJob(w)), nil)
		r.wantStarts(6)
	})
}

func TestVirtualShardsRestartOnlyFailingJob(t *testing.T) {
	world.Run(t, 1, func(w *world.World) {
		startForJobs(w, 1)
		r, m := recordJobs(w), w.Members[0]
		r.shards(context.Background(), m, 3, func(ctx context.Context) error {
			if distlock.LockFrom(ctx).Key() == "orders/1" {
				return io.EOF
			}
			return stopsAfter(0)(ctx)
		})
		for i := range 3 {
			pause, previous, run := time.Second<<i, r.started(2+i, m), r.started(3+i, m)
			w.WantBetween("the pause", run.began.Sub(previous.began), pause, pause+handOverWithin)
			if run.shard != 1 {
				w.Errorf("shard %d was restarted", run.shard)
			}
		}
	})
}

func TestVirtualShardsContinueAfterForceUnlock(t *testing.T) {
	world.Run(t, 1, func(w *world.World) {
		c, r := startForJobs(w, 3), recordJobs(w)
		r.spread(6, stopsAfter(0), w.Members...)
		for _, key := range []string{"orders/1", "orders", "orders/shards"} {
			w.Succeeds(c.ForceUnlock(w.Until(time.Second), key))
			synctest.Wait()
			r.awaitEven(world.EvenWithin, 6, w.Members...)
		}
	})
}

func TestVirtualShardsWithAnotherCountWait(t *testing.T) {
	world.Run(t, 1, func(w *world.World) {
		startForJobs(w, 3)
		r := recordJobs(w)
		r.spread(64, stopsAfter(0), w.Members[:2]...)
		// The last process stops more slowly than the new ones retry and start.
		r.shards(context.Background(), w.Members[2], 64, stopsAfter(3*time.Second))
		last := w.Members[2].Instance
		newJob := func(ctx context.Context) error {
			if slices.ContainsFunc(r.active(), func(run jobRun) bool { return run.instance == last }) {
				w.Errorf("a job of the 128 started before the last of the 64 had returned")
			}
			return stopsAfter(0)(ctx)
		}
		for i, m := range w.Members {
			r.awaitEven(world.EvenWithin, 64, w.Members[i:]...)
			w.Succeeds(m.Leave(w.Until(10 * time.Second)))
			w.StartVoters(3)
			r.shards(context.Background(), m, 128, newJob)
		}
		r.awaitEven(2*world.EvenWithin, 128, w.Members...)
		warnings := 0
		for _, line := range w.Logs.Take() {
			if line.Member == 0 && strings.Contains(line.String(), "another number of shards") {
				warnings++
			}
		}
		if warnings != 1 {
			w.Errorf("the first new process logged %d warnings within a minute, want 1", warnings)
		}
	})
}

func TestVirtualShardsCheckArguments(t *testing.T) {
	world.Run(t, 1, func(w *world.World) {
		c, r, m, ctx := startForJobs(w, 1), recordJobs(w), w.Members[0], w.Until(2*time.Second)
		r.wantResult(r.shards(ctx, m, 0, forbiddenJob(w)), distlock.ErrInvalid)
		r.wantResult(r.shards(ctx, m, 1025, forbiddenJob(w)), distlock.ErrLimit)
		fixture.WantError(w.T, "several faults", c.RunShards(ctx, "", -1, nil, distlock.Shared()), distlock.ErrInvalid, "key", "-1", "nil", "Shared")
		var started atomic.Int64
		job := func(ctx context.Context, _ int) error {
			started.Add(1)
			return stopsAfter(0)(ctx)
		}
		longest := strings.Repeat("k", wire.MaxKey-len("/shards"))
		fixture.WantError(w.T, "a long key", c.RunShards(ctx, longest+"k", 1, job), distlock.ErrLimit)
		if err := c.RunShards(ctx, longest, 1024, job); err != nil || started.Load() != 1024 {
			w.Errorf("RunShards at its limits started %d jobs and returned %v", started.Load(), err)
		}
		for i := range 2 { // the key can be used again after a call has returned
			ctx := w.Until(2 * time.Second)
			result := r.shards(ctx, m, 1, stopsAfter(0), distlock.Value([]byte("url")), distlock.Caller())
			h := wantHolders(m, "orders/0", r.started(i, m).lock)[0]
			if h.Member != "m0" || string(h.Value) != "url" || !strings.Contains(h.Caller, "jobs_shards_test.go") {
				w.Errorf("the holder is %+v", h)
			}
			r.wantResult(r.shards(ctx, m, 1, forbiddenJob(w)), distlock.ErrInvalid)
			r.wantResult(result, nil)
			wantOnlyRecords(m)
		}
	})
}

func TestVirtualShardsResumeBesideAJobThatHangs(t *testing.T) {
	world.Run(t, 1, func(w *world.World) {
		w.Add(3)
		w.StartVoters(3)
		m, hangs := w.Members[0], make(chan struct{})
		defer close(hangs)
		var running atomic.Int32
		go m.Cluster().RunShards(w.T.Context(), "orders", 4, func(ctx context.Context, shard int) error {
			running.Add(1)
			<-ctx.Done()
			running.Add(-1)
			if shard == 0 {
				<-hangs
			}
			return nil
		})
		w.Within(2*time.Second, "the shards start", func() bool { return running.Load() == 4 })
		w.Net.Isolate(m.IP)
		w.Within(3*time.Second, "the session is lost", func() bool { return running.Load() == 0 })
		w.Net.HealAll()
		w.Within(10*time.Second, "the shards resume", func() bool { return running.Load() == 4 })
	})
}

func TestVirtualCooldownDelaysAnotherNumberOfShards(t *testing.T) {
	world.Run(t, 1, func(w *world.World) {
		startForJobs(w, 3, world.AcceptsLongLocks)
		r, followers := recordJobs(w), w.Others(w.Leader())
		cooldown := distlock.Cooldown(8 * time.Second)
		r.shards(context.Background(), followers[0], 2, stopsAfter(7*time.Second), cooldown)
		r.awaitEven(world.EvenWithin, 2, followers[0])
		r.shards(context.Background(), followers[1], 4, stopsAfter(0), cooldown)
		_ = followers[0].Leave(w.Until(time.Second)) // reports the jobs that still run
		time.Sleep(4 * time.Second)
		for _, run := range r.all()[2:] {
			w.Errorf("shard %d started during the cooldown", run.shard)
		}
		r.awaitEven(10*time.Second, 4, followers[1])
	})
}

// A process joins a fleet with ten shards each, and only its own share moves. The test logs the
// leader's load. DISTLOCK_FLEET sets the number of processes.
func TestLongShardsInFleet(t *testing.T) {
	world.OnlyInLongTier(t)
	processes := fleetSize(t, 12)
	world.Run(t, 1, func(w *world.World) {
		const window = 5 * time.Second
		n := 10 * processes
		w.Net.SetDelays(jobDelay, 0)
		startFleet(w, processes+1)
		r, leader := recordJobs(w), w.Leader()
		var sent, writes atomic.Int64
		w.Net.Tap(func(x simnet.Write) (int, simnet.Action) {
			if x.From == leader.IP {
				sent.Add(int64(len(x.Data)))
				writes.Add(1)
			}
			return 0, simnet.Deliver
		})
		measure := func(what string, f func()) {
			began, dials := time.Now(), dialsOf(w.Members)
			sent.Store(0)
			writes.Store(0)
			f()
			time.Sleep(window - time.Since(began))
			w.T.Logf("%s: in %s the leader sends %d kB in %d writes; members dial %d times",
				what, time.Since(began), sent.Load()/1000, writes.Load(), dialsOf(w.Members)-dials)
		}
		measure("all start", func() { r.spread(n, stopsAfter(0), w.Members[:processes]...) })
		measure("idle", func() {})
		measure("one joins", func() {
			began := time.Now()
			r.shards(context.Background(), w.Members[processes], n, stopsAfter(0))
			r.awaitEven(world.EvenWithin, n, w.Members...)
			w.T.Logf("even after %s and %d moves", time.Since(began), len(r.all())-n)
			r.wantStarts(n + n/(processes+1))
		})
	})
}
