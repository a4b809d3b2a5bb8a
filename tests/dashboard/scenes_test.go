package dashboard_test

import (
	"context"
	"fmt"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/sim/virtualtime"
	"github.com/godistlock/distlock/internal/testkit/verdict"
)

// A scene is something that happens to a service, and what its dashboard must show then.
type scene struct {
	name   string
	play   func(*stage)
	colour verdict.Colour
	causes string   // the IDs of the red and amber findings, the worst first
	text   []string // patterns for wantAnswer
}

var scenes = []scene{
	{"a semaphore throttles its workers", throttle(5 * time.Second), verdict.Green, "", []string{"!split", "!WORST"}},
	{"a pool of workers has long tasks", throttle(time.Hour), verdict.Green, "", nil},
	{"long work with a deferred Unlock", (*stage).deferredUnlocks, verdict.Green, "", []string{"!forgotten"}},
	{"long work refuses TryLock", (*stage).refusals, verdict.Green, "", []string{`sku-1: held by m0 for 1 min \d+ s\. 30 TryLock calls`, "!WORST"}},
	{"work outlasts its deadline without a wait", (*stage).slowWork, verdict.Green, "", nil},
	{"a process without locks dies", death(0), verdict.Green, "", nil},
	{"the store refuses old tokens", (*stage).oldTokens, verdict.Green, "", []string{"0 failed"}},
	{"calls outlast an election", (*stage).election, verdict.Green, "", []string{"!CPU"}},

	{"a process with locks dies", death(2), verdict.Amber, "lost", []string{"2 locks released"}},
	{"a takeover by a survivor", takeover(0, 1), verdict.Amber, "lost", []string{"all ordinary locks were lost", "!CPU"}},
	{"a takeover by new processes", takeover(0, 1, 2), verdict.Amber, "lost", []string{"all ordinary locks were lost", "!CPU"}},
	{"calls outlast an outage of the witness", (*stage).witnessOutage, verdict.Amber, "witness-outage", []string{"!CPU"}},
	{"a queue grows behind one holder", (*stage).growingQueue, verdict.Amber, "stuck", []string{`sku-1: held by m0 for 1 min \d+ s\. The queue has grown to 35`}},
	{"locks have leaked", (*stage).leaks, verdict.Amber, "forgotten", []string{`5 locks are forgotten`, `sku-0.* m0.*scenes_test.go:\d+`}},
	{"the leader is throttled", (*stage).throttledLeader, verdict.Amber, "slow-cluster", []string{`cluster [12]\d\d ms`, `queue 0 ms`, `!disk`}},
	{"the leader is paused", (*stage).pausedLeader, verdict.Amber, "one-left", nil},
	{"a dead follower has been dropped", deadVoter(1), verdict.Amber, "voters", []string{`2 of 3 voters\. m\d is missing`}},
	{"a dead leader has been dropped", deadVoter(0), verdict.Amber, "voters", []string{`2 of 3 voters\. m\d is missing`}},
	{"a key was hot a moment ago", hotKey(30*time.Second, distlock.Wait(time.Second)), verdict.Amber, "failing", []string{"sku-1"}},
	{"a guard refused one held lock", foreignFence(1, 30*time.Second), verdict.Amber, "failing", []string{"1 of 2 calls", "Another cluster"}},

	{"another cluster has written to the store", foreignFence(20, reported), verdict.Red, "failing", []string{"20 of 21 calls", "Another cluster"}},
	{"a key is hot", hotKey(reported, distlock.Wait(time.Second)), verdict.Red, "failing", []string{"gave up in a queue, especially for sku-1"}},
	{"sales run out of time inside Do", hotKey(reported), verdict.Red, "failing", []string{`^■ [5-9]\d%`, "inside Do.* sku-1", "Wait option"}},
	// The holder watches its lock like the winner of an election, but the callers do not poll.
	{"work hangs", hangingWork(20, 700*time.Millisecond), verdict.Red, "failing stuck", []string{"one key is stuck", `queue 2 s\. 99th percentile: .* ms, 2 s`}},
	{"work hangs, and requests are rare", hangingWork(8, 6*time.Second), verdict.Red, "failing stuck", []string{"!election"}},
	{"the majority is lost", (*stage).lostMajority, verdict.Red, "no-majority", nil},
}

func TestScenesHaveTheirColoursAndCauses(t *testing.T) {
	for _, scene := range scenes {
		t.Run(scene.name, func(t *testing.T) {
			virtualtime.Test(t, func(t *testing.T) { newStage(t).check(scene) })
		})
	}
}

// reported is the time after which the leader knows of a call.
const reported = 6 * time.Second

// stage is a service with a witness, three voters and the client m3.
type stage struct {
	*distlocktest.Cluster
	t       *testing.T
	witness *distlocktest.Witness
	client  *distlock.Cluster

	ctx     context.Context // the programs of a scene run until it ends
	stop    context.CancelFunc
	running sync.WaitGroup
	repair  func() // ends the faults of the scene
}

func newStage(t *testing.T) *stage {
	s := &stage{t: t, witness: distlocktest.NewWitness(), repair: func() {}}
	s.Cluster = distlocktest.New(t, 4, func(i int, cfg *distlock.Config) {
		cfg.NoVote = i == 3
		cfg.Witness = s.witness
		cfg.WitnessTimeout = 20 * time.Second
	})
	s.client = s.Member(3)
	s.ctx, s.stop = context.WithCancel(t.Context())
	t.Cleanup(s.running.Wait)
	return s
}

// check plays the scene, and compares the page, its text and the metric for the alerts.
func (s *stage) check(scene scene) {
	scene.play(s)
	got := verdict.Of(s.client)
	if got.Colour != scene.colour || strings.Join(got.Causes, " ") != scene.causes {
		s.t.Errorf("want %s [%s], got %v", scene.colour, scene.causes, got)
	}
	wantAnswer(s.t, s.client, "", scene.text...)
	if overviewOf(s.t, s.client).Proven {
		value := map[verdict.Colour]int{verdict.Green: 0, verdict.Amber: 1, verdict.Red: 2}[scene.colour]
		wantAnswer(s.t, s.Member(s.Leader()), "metrics", fmt.Sprintf(`(?m)^distlock_cluster_verdict\{.*\} %d$`, value))
	}
}

func (s *stage) lock(ctx context.Context, member int, key string) *distlock.Lock {
	l, err := s.Member(member).Lock(ctx, key, distlock.Caller())
	if err != nil {
		s.t.Fatal(err)
	}
	return l
}

// hold keeps sku-1 in m0 until the scene ends.
func (s *stage) hold() {
	s.running.Go(func() { s.Member(0).Do(s.ctx, "sku-1", work(time.Hour)) })
	time.Sleep(time.Second)
}

// sell takes a key that nobody else wants.
func (s *stage) sell(i int) {
	if err := s.client.Do(s.ctx, fmt.Sprint("order-", i), work(0)); err != nil {
		s.t.Error(err)
	}
}

func (s *stage) restart(members ...int) {
	requests(len(members), 0, func(i int) { s.Start(members[i]) })
}

func throttle(task time.Duration) func(*stage) {
	return func(s *stage) {
		for i := range 24 {
			s.running.Go(func() {
				for s.ctx.Err() == nil {
					s.Member(i%4).Do(s.ctx, "partner", work(task), distlock.Limit(4))
				}
			})
		}
		time.Sleep(70 * time.Second)
	}
}

func (s *stage) deferredUnlocks() {
	wait, cancel := context.WithTimeout(s.ctx, 2*time.Second)
	defer cancel()
	for i := range 12 {
		l := s.lock(wait, i%4, fmt.Sprint("export-", i))
		s.running.Go(func() {
			defer l.Unlock(s.t.Context())
			<-s.ctx.Done()
		})
	}
	collectAndWait()
}

func (s *stage) leaks() {
	for i := range 5 {
		s.lock(s.ctx, i%2, fmt.Sprint("sku-", i))
	}
	s.Member(0).Lock(s.ctx, "expires", distlock.TTL(time.Hour))
	collectAndWait()
	s.repair = func() {
		for i := range 5 {
			s.client.ForceUnlock(s.t.Context(), fmt.Sprint("sku-", i))
		}
	}
}

// collectAndWait returns when the leader knows of all locks that the program cannot reach.
func collectAndWait() {
	time.Sleep(10 * time.Second)
	runtime.GC()
	time.Sleep(time.Minute)
}

func (s *stage) refusals() {
	s.hold()
	requests(30, 2*time.Second, func(i int) { s.Member(i%4).TryLock(s.ctx, "sku-1") })
	time.Sleep(reported)
}

func (s *stage) slowWork() {
	requests(10, 0, func(i int) {
		ctx, cancel := context.WithTimeout(s.ctx, time.Second)
		defer cancel()
		s.client.Do(ctx, fmt.Sprint("sku-", i), work(time.Hour))
	})
	time.Sleep(reported)
}

func death(locks int) func(*stage) {
	return func(s *stage) {
		for i := range locks {
			s.lock(s.ctx, 3, fmt.Sprint("sku-", i))
		}
		s.Kill(3)
		time.Sleep(12 * time.Second)
		s.client = s.Start(3)
		wantAnswer(s.t, s.client, "overview", "session of m3 expired")
	}
}

// deadVoter kills the nth voter after the leader, and waits until the cluster has dropped it. Like
// processes on loopback, those of a stage have no findings about their setup.
func deadVoter(n int) func(*stage) {
	return func(s *stage) {
		time.Sleep(time.Second)
		victim := (s.Leader() + n) % 3
		s.Kill(victim)
		s.repair = func() { s.restart(victim) }
		for range 10 {
			time.Sleep(4 * time.Second)
			wantAnswer(s.t, s.client, "", "!^●")
		}
	}
}

func (s *stage) election() {
	leader := s.Leader()
	s.Pause(leader)
	requests(20, time.Millisecond, s.sell)
	s.Resume(leader)
	time.Sleep(reported)
}

func takeover(dead ...int) func(*stage) {
	return func(s *stage) {
		for _, i := range dead {
			s.Kill(i)
		}
		s.running.Go(func() { s.restart(dead...) })
		requests(20, 500*time.Millisecond, s.sell)
		s.running.Wait()
		time.Sleep(reported)
		wantAnswer(s.t, s.client, "overview", `"events":.*"level":"warn","text":"[^"]*locks were lost`)
	}
}

func (s *stage) witnessOutage() {
	s.witness.Fail()
	time.Sleep(17 * time.Second) // the lease ends
	time.AfterFunc(3*time.Second, s.witness.Heal)
	requests(20, time.Millisecond, s.sell)
	time.Sleep(2 * reported)
}

func (s *stage) growingQueue() {
	s.hold()
	for i := range 35 {
		s.running.Go(func() { s.Member(i%4).Do(s.ctx, "sku-1", work(0)) })
		time.Sleep(2 * time.Second)
	}
}

func (s *stage) throttledLeader() {
	requests(20, 50*time.Millisecond, s.sell)
	time.Sleep(reported + time.Minute)
	leader := s.Leader()
	for range 10 {
		s.Pause(leader)
		time.AfterFunc(200*time.Millisecond, func() { s.Resume(leader) })
		requests(3, time.Millisecond, s.sell)
	}
	time.Sleep(reported)
}

func (s *stage) pausedLeader() {
	leader := s.Leader()
	s.Pause(leader)
	s.repair = func() { s.Resume(leader) }
	s.sell(0)
	time.Sleep(2 * time.Second)
	wantAnswer(s.t, s.client, "", "stopped answering the leader", "!Start m")
	time.Sleep(base.GossipDelay)
	wantAnswer(s.t, s.client, "overview", `"state":"failed"[^}]*"behind":null`)
}

// hotKey sends twice the orders that one key can serve, each with a deadline, and then waits.
func hotKey(wait time.Duration, opts ...distlock.LockOption) func(*stage) {
	return func(s *stage) {
		requests(50, 200*time.Millisecond, func(i int) {
			ctx, cancel := context.WithTimeout(s.ctx, 2*time.Second)
			defer cancel()
			s.Member(i%4).Do(ctx, "sku-1", work(400*time.Millisecond), opts...)
		})
		time.Sleep(wait)
	}
}

func hangingWork(calls int, every time.Duration) func(*stage) {
	return func(s *stage) {
		s.hold()
		requests(calls, every, func(int) { s.client.Lock(s.ctx, "sku-1", distlock.Wait(2*time.Second)) })
	}
}

// foreignFence makes calls whose guard has admitted the fence of a cluster that is an hour ahead,
// and then waits.
func foreignFence(calls int, wait time.Duration) func(*stage) {
	return func(s *stage) {
		guard := distlock.NewGuard()
		s.client.Do(s.ctx, "sku-1", func(ctx context.Context, f distlock.Fence) error {
			return guard.Admit(ctx, "sku-1", f+distlock.Fence(time.Hour.Microseconds()))
		})
		requests(calls, 100*time.Millisecond, func(i int) {
			s.Member(i%4).Do(s.ctx, "sku-1", func(ctx context.Context, f distlock.Fence) error { return guard.Admit(ctx, "sku-1", f) })
		})
		time.Sleep(wait)
	}
}

func (s *stage) oldTokens() {
	guard := distlock.NewGuard()
	requests(20, 100*time.Millisecond, func(int) {
		s.client.Do(s.ctx, "sku-1", func(ctx context.Context, f distlock.Fence) error {
			guard.Admit(ctx, "sku-1", f)
			return guard.Admit(ctx, "sku-1", f-1)
		})
	})
	time.Sleep(reported)
}

func (s *stage) lostMajority() {
	s.Kill(0)
	s.Kill(1)
	s.repair = func() { s.restart(0, 1) }
	time.Sleep(5 * time.Second)
}
