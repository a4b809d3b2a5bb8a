//go:build long || slowbuild

package swarm

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/membership"
	"github.com/godistlock/distlock/internal/sim/simnet"
	"github.com/godistlock/distlock/internal/testkit/fixture"
	"github.com/godistlock/distlock/raftfsm"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// inMemoryPlan returns a plan without steps, for a StatefulSet with three voters.
func inMemoryPlan(size int, hasWitness bool) Plan {
	p := Plan{Size: size, Latency: simnet.DefaultDelay, startsWithin: time.Second, Calls: callsNamed("Lock")}
	p.UseSetup(world.StatefulSet, ByName, Settings{witness: hasWitness, witnessTimeout: world.DefaultTimeout})
	p.Expect = fixture.DefaultExpect
	p.Settings.Secret = false // TLS is expensive
	return p
}

// returnWithDataDir kills r, and returns once a pod with its name and a DataDir is running.
func (s *Swarm) returnWithDataDir(r *world.Replica) {
	s.change(func(next *Settings) { next.Durable = true })
	s.replaceNow(r)
}

func (s *Swarm) replaceNow(r *world.Replica) {
	next := s.renew(s.World.Rand, r, false, 0)
	s.World.Within(time.Second, "the next pod runs", func() bool { return next.RunningNode() != nil })
}

func TestVirtualAddingDataDirEndsAClusterEarly(t *testing.T) {
	failVoter := func(s *Swarm, step swarmStep) {
		leaders, followers := Split(s.beginEvent(step), Leads)
		holder := &Worker{Process: s.Host(leaders[0]).application.Load(), rng: step.rng, Ctx: s.work.ctx}
		held := holder.lock(lastingRequest(s.work.FreshKey()))
		s.returnWithDataDir(followers[0])
		if holder.TryHold(s.Ctx, held, 2*membership.LostAfter) {
			s.World.Fatalf("the cluster has not ended")
		}
		if _, isUsed := s.allowed.Load(dataDirsEndedIt); !isUsed {
			s.World.Errorf("the lost lock was not attributed to the early end")
		}
	}
	world.Run(t, 2, func(w *world.World) {
		p := inMemoryPlan(3, false)
		p.addStep(w.Rand, stepKind{name: "a failed voter returns with a DataDir", do: failVoter})
		playSwarm(w, p)
	})
}

// Each case lacks one condition of the documented early end. The test terminates the cluster, as a
// bug would.
func TestVirtualOtherEarlyEndsAreUnexplained(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name   string
		plan   Plan
		before func(s *Swarm, voter *world.Replica)
	}{
		{"no voter has failed", inMemoryPlan(3, false), func(s *Swarm, _ *world.Replica) { s.addWithDataDir() }},
		{"another process has the DataDir", inMemoryPlan(3, false), func(s *Swarm, voter *world.Replica) {
			s.addWithDataDir()
			s.deletePods([]*world.Replica{voter}, false)
		}},
		{"the voter returns in memory", inMemoryPlan(3, false), (*Swarm).replaceNow},
		{"a standby can replace the voter", inMemoryPlan(4, false), (*Swarm).returnWithDataDir},
		{"the cluster has a witness", inMemoryPlan(3, true), (*Swarm).returnWithDataDir},
	} {
		t.Run(c.name, func(t *testing.T) {
			runWithLeader(t, c.plan, func(s *Swarm, leader, voter *world.Replica) {
				cluster := world.ClusterOf(leader.Cluster())
				lock := s.mustLock(leader, lastingRequest(s.work.FreshKey()))
				c.before(s, voter)

				term := leader.RunningNode().Term()
				_, err := term.Propose(s.Ctx, raftfsm.Retire{Term: term.Number})
				s.World.Succeeds(err)
				s.World.Within(s.Settings.TTL, "the lock is lost", func() bool { return errors.Is(lock.Err(), distlock.ErrSessionLost) })

				if cause := s.ledger.explainLoss(s.Host(leader), cluster); cause != "" {
					s.World.Errorf("explainLoss() = %q, want no cause", cause)
				}
			})
		})
	}
}

func TestVirtualALossBeforeTheEarlyEndIsUnexplained(t *testing.T) {
	runWithLeader(t, inMemoryPlan(3, false), func(s *Swarm, leader, voter *world.Replica) {
		s.returnWithDataDir(voter)
		if cause := s.ledger.explainLoss(s.Host(leader), world.ClusterOf(leader.Cluster())); cause != "" {
			s.World.Errorf("explainLoss() = %q, want no cause", cause)
		}
	})
}

// addWithDataDir starts one more process with a DataDir, and waits until it is ready.
func (s *Swarm) addWithDataDir() {
	s.change(func(next *Settings) { next.Durable = true })
	s.AwaitReady(s.AddProcess(s.World.Rand))
}

// runWithLeader starts p's fleet, and calls test with the leader and another voter. A lost lock
// doesn't fail the run.
func runWithLeader(t *testing.T, p Plan, test func(s *Swarm, leader, voter *world.Replica)) {
	t.Helper()
	p.ChecksLossesItself = true
	world.Run(t, 1, func(w *world.World) {
		ctx, cancel := context.WithCancel(context.Background())
		s := New(ctx, w, p)
		defer s.End(cancel)
		s.workers.Go(s.ledger.follow)
		s.startAll()
		s.AwaitRecovery()
		leaders, followers := Split(s.beginEvent(swarmStep{rng: w.Rand}), Leads)
		test(s, leaders[0], followers[0])
	})
}
