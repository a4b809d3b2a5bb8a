package simulation_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/harness/testhook"
	"github.com/godistlock/distlock/internal/wire"
)

// This file has the events with more requests than fit into a message, an entry or MaxState.

const (
	leastMaxState = 1 << 20
	// maxStateSlack covers the one request that may cross MaxState, and those of the workers.
	maxStateSlack = 48 << 10
)

var onBursts = swarmFocus{
	name: "bursts",
	fleet: func(p *swarmPlan, _ *rand.Rand) {
		p.useSturdyFleet()
		p.maxState = leastMaxState
	},
	steps: func(p *swarmPlan, rng *rand.Rand) {
		p.addSteps(rng, []stepKind{
			{name: "fill the state", do: (*swarm).fillState},
			{name: "release many watched keys", do: (*swarm).releaseWatchedKeys},
		}, []targets{anyOne}, oneAtATime(1+rng.IntN(2), time.Second))
	},
}

func largeRequest(key string) lockRequest {
	r := lastingRequest(key)
	r.value = strings.Repeat("v", wire.MaxValue)
	return r
}

func (s *swarm) mustLock(r *replica, request lockRequest) *distlock.Lock {
	lock, err := request.send(s.w.until(servedWithin), r.cluster())
	if err != nil {
		s.w.fatalf("%s: got error %v, want a lock", r.name, err)
	}
	return lock
}

// fillState checks that a full state refuses new requests, and keeps the held and the waiting ones.
// A new leader gets the waiting requests again, and must count them once. An election while there
// is room shows a count that is too high, and one in the full state shows a count that is too low.
func (s *swarm) fillState(step swarmStep) {
	_, followers := split(s.beginEvent(step), leads)
	gate := s.mustLock(followers[0], lastingRequest(s.work.freshKey()))
	var waiters sync.WaitGroup
	defer waiters.Wait()
	ctx, cancel := context.WithTimeout(s.ctx, servedWithin)
	defer cancel()
	for range 40 {
		c := oneOf(step.rng, followers...).cluster()
		waiters.Go(func() {
			lock, err := largeRequest(gate.Key()).send(ctx, c)
			if err == nil {
				err = lock.Unlock(ctx)
			}
			if err != nil {
				s.w.errorf("a request that waited before the state was full: %v", err)
			}
		})
	}
	s.wait(time.Second)
	electsWhenFull := oneIn(step.rng, 2)
	if !electsWhenFull {
		s.startElection(followers[0])
		s.wait(anElection)
	}

	s.isFilled.Store(true)
	holder := s.choose(step)[0]
	held := s.lockUntilRefused(holder)
	if electsWhenFull {
		s.startElection(followers[0])
		s.wait(anElection)
		held = append(held, s.lockUntilRefused(holder)...)
	}
	s.wait(step.lasts)
	s.awaitJobs()
	s.w.unlock(gate)
	waiters.Wait()
	for _, lock := range held {
		s.w.unlock(lock)
	}
	s.mustServe(s.replicas, time.Second, "the state has room again")
	s.isFilled.Store(false)
}

// lockUntilRefused takes locks in r, and checks that ErrLimit comes when they fill MaxState.
func (s *swarm) lockUntilRefused(r *replica) (held []*distlock.Lock) {
	for {
		lock, err := largeRequest(s.work.freshKey()).send(s.w.until(servedWithin), r.cluster())
		used := testhook.Inspect(s.w.leader().cluster()).Node.Term().Memory().Used
		switch {
		case used > s.plan.maxState+maxStateSlack:
			s.w.fatalf("the locks exceed MaxState: they take %d bytes", used)
		case errors.Is(err, distlock.ErrLimit) && used >= s.plan.maxState-maxStateSlack:
			return held
		case err != nil:
			s.w.fatalf("a request fails while the locks take %d bytes: %v", used, err)
		}
		held = append(held, lock)
	}
}

// releaseWatchedKeys checks that a watch gets all events of a burst, although none follows that
// could push them on.
func (s *swarm) releaseWatchedKeys(step swarmStep) {
	holder, prefix := s.beginEvent(step)[0], s.work.freshKey()+"/"
	var held []*distlock.Lock
	for i := range 2 * wire.MaxEventBatch / wire.MaxKeys {
		request := lastingRequest()
		request.async = true
		for j := range wire.MaxKeys {
			request.keys = append(request.keys, fmt.Sprint(prefix, i, "/", j))
		}
		held = append(held, s.mustLock(holder, request))
	}
	events, err := s.choose(step)[0].cluster().Watch(s.w.until(2*time.Second), prefix)
	s.w.succeeds(err)
	for _, lock := range held {
		s.w.unlock(lock)
	}
	counts := map[distlock.EventType]int{}
	for e := range events {
		counts[e.Type]++
	}
	if want := len(held) * wire.MaxKeys; counts[distlock.EventReleased] != want && counts[distlock.EventMissed] == 0 {
		s.w.errorf("a watch has lost events silently: it got %v for %d released keys", counts, want)
	}
}
