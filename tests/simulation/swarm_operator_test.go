package simulation_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/godistlock/distlock"
)

const (
	mostSwarmProcesses = 8
	wrongGroup         = "other"
	// An operator goes on with a rolling update after this time, even if a process is not ready.
	updateReadyTimeout = 6 * time.Second
)

var operatorActions = []stepKind{
	{name: "restart gracefully", do: func(s *swarm, step swarmStep) { s.stopEach(step, true, s.restartInPlace) }},
	{name: "kill", do: func(s *swarm, step swarmStep) { s.stopEach(step, false, s.restartInPlace) }},
	{name: "reboot", do: func(s *swarm, step swarmStep) { s.stopEach(step, oneIn(step.rng, 2), s.reboot) }},
	{name: "replace", do: func(s *swarm, step swarmStep) {
		s.stopEach(step, oneIn(step.rng, 2), func(r *replica, graceful bool, down time.Duration) { s.renew(step.rng, r, graceful, down) })
	}},
	{name: "lose with the disk", fits: swarmPlan.canScale, do: func(s *swarm, step swarmStep) {
		s.stopEach(step, false, func(r *replica, graceful bool, down time.Duration) {
			s.replaceWithoutDisk(step.rng, r, graceful, down)
		})
	}},
	{name: "scale up", fits: swarmPlan.canScale, do: (*swarm).scaleUp},
	{name: "scale down", fits: swarmPlan.canScale, do: (*swarm).scaleDown},
	{name: "pause a job", fits: swarmPlan.hasJobs, do: (*swarm).pauseJob},
	{name: "trigger a job", fits: swarmPlan.hasJobs, do: (*swarm).triggerJob},
	{name: "update the timeouts", do: (*swarm).updateTimeouts},
	{name: "update the timeouts, and roll back", do: func(s *swarm, step swarmStep) {
		s.updateTimeouts(step)
		s.later(step.lasts, func() { s.rollBack(step) })
	}},
	{name: "add directories", fits: func(p swarmPlan) bool { return !p.isDurable() && p.platform != deployment && p.discovery != "" }, do: func(s *swarm, step swarmStep) {
		s.update(step, func(next *swarmSettings) { next.durable = true })
		s.ledger.noteFault(step.lasts) // the cluster in memory ends with its last voter
	}},
	{name: "add the witness", fits: func(p swarmPlan) bool { return !p.hasWitness() }, do: func(s *swarm, step swarmStep) {
		s.update(step, func(next *swarmSettings) { next.witness = true })
	}},
	// A rollback must wait until the leader's clock has passed the fences. With clocks that are days
	// apart, this operator would stop the last voter long before that.
	{name: "add the witness, and roll back", fits: func(p swarmPlan) bool { return !p.hasWitness() && !p.wallsDiffer }, do: func(s *swarm, step swarmStep) {
		s.update(step, func(next *swarmSettings) { next.witness = true })
		s.later(2*step.lasts, func() { s.removeWitness(step) })
	}},
}

var operatorMistakes = []stepKind{
	{name: "use the name of another process", do: (*swarm).useWrongName},
	{name: "use another Group", do: func(s *swarm, step swarmStep) {
		// An empty DataDir would belong to the other Group for good.
		if r := s.choose(step)[0]; !s.durable || s.plan.isDurable() && r.cluster() != nil {
			s.misconfigure(r, step, func(cfg *distlock.Config) { cfg.Group = wrongGroup })
		}
	}},
	{name: "use another Secret", do: func(s *swarm, step swarmStep) {
		s.misconfigure(s.choose(step)[0], step, useWrongSecret)
	}},
	// Another service could take the record of a durable cluster that has stopped.
	{name: "give another service the same Group", fits: func(p swarmPlan) bool { return p.hasWitness() && !p.isDurable() }, do: (*swarm).runOtherService},
	{name: "use Peers where nothing runs", do: func(s *swarm, step swarmStep) {
		s.checker.breaks(votersAreListed)
		for _, r := range s.choose(step) {
			s.misconfigure(r, step, func(cfg *distlock.Config) { cfg.Peers, cfg.Discover = wrongPeers, nil })
		}
	}},
	{name: "list only the processes that are ready", fits: swarmPlan.listsWhatRuns, do: func(s *swarm, step swarmStep) {
		s.checker.breaks(votersAreListed)
		for _, r := range s.beginIsland(step) {
			unready := &s.host(r).unready
			unready.Add(1)
			s.later(step.lasts, func() { unready.Add(-1) })
		}
		s.scaleUp(step)
	}},
	{name: "call Reform during a partition", do: func(s *swarm, step swarmStep) {
		r := s.beginIsland(step)[0]
		if oneIn(step.rng, 2) {
			r = s.pick(step.rng, 1)[0]
		}
		s.later(step.lasts/3, func() {
			s.checker.breaks(reformIsTrue)
			s.reform(r)
		})
	}},
}

// stopEach calls stop for each target of step, with the time for which the process stays down.
func (s *swarm) stopEach(step swarmStep, graceful bool, stop func(r *replica, graceful bool, down time.Duration)) {
	s.record("the next processes %s", map[bool]string{true: "leave", false: "are killed"}[graceful])
	some, longest := s.choose(step), oneOf(step.rng, 50*time.Millisecond, 500*time.Millisecond, step.lasts)
	for _, r := range some {
		stop(r, graceful, randomDuration(step.rng, longest))
	}
}

// restartWith restarts r in place with the settings that it has, except for changes.
func (s *swarm) restartWith(r *replica, graceful bool, down time.Duration, changes ...func(*distlock.Config)) {
	s.background(r, func() {
		if s.host(r).gone.Load() {
			return
		}
		s.stop(r, graceful, down)
		time.Sleep(down)
		for _, change := range changes {
			change(&r.cfg)
		}
		r.run()
	})
}

func (s *swarm) restartInPlace(r *replica, graceful bool, down time.Duration) {
	s.restartWith(r, graceful, down)
}

// restartEmpty kills r, and starts it with an empty DataDir.
func (s *swarm) restartEmpty(r *replica) {
	s.record("%s restarts with an empty DataDir", r.name)
	dir := s.w.t.TempDir()
	s.restartWith(r, false, 0, func(cfg *distlock.Config) {
		r.problem.Store("")
		cfg.DataDir = dir
	})
}

// reboot restarts r with its machine, so nothing proves the death of the earlier process.
func (s *swarm) reboot(r *replica, graceful bool, down time.Duration) {
	boot := fmt.Sprintf("boot of %s at %s", r.ip, time.Since(s.w.began))
	s.restartWith(r, graceful, down, func(*distlock.Config) { r.proof.Boot = boot })
}

// renew replaces r as its platform does, and returns the replica that has the present settings.
func (s *swarm) renew(rng *rand.Rand, r *replica, graceful bool, down time.Duration) *replica {
	if s.platform == machines {
		s.restartWith(r, graceful, down, s.configuration(r))
		return r
	}
	next := s.create(rng, ifTrue(s.platform == statefulSet, r.name), "", s.host(r).noVote)
	s.shrunk = s.shrunk || !s.plan.isDurable()
	s.replaceWith(r, next, graceful, down, func(cfg *distlock.Config) { cfg.DataDir = r.cfg.DataDir })
	return next
}

// replaceWithoutDisk replaces r by a process with another name and an empty DataDir.
func (s *swarm) replaceWithoutDisk(rng *rand.Rand, r *replica, graceful bool, down time.Duration) {
	s.shrunk = true
	s.replaceWith(r, s.create(rng, "", "", s.host(r).noVote), graceful, down)
}

// stop ends the process of r, which then stays down for a while. A graceful stop counts as a fault
// only if too few processes stay for a majority. All goroutines may call stop.
func (s *swarm) stop(r *replica, graceful bool, down time.Duration) {
	noteFault := func() {
		staying := slices.DeleteFunc(slices.Clone(s.allHosts()), func(h *swarmHost) bool {
			return h.noVote || len(h.busy) > 0 || h.cluster() == nil
		})
		if !graceful || len(staying) < 2 {
			s.ledger.noteFault(down, r)
		}
	}
	noteFault()
	r.end(graceful)
	s.host(r).exited.Store(r.present.Load())
	noteFault() // others may have begun to stop meanwhile
}

// replaceWith stops r for good, and starts next in its place after down.
func (s *swarm) replaceWith(r, next *replica, graceful bool, down time.Duration, inherit ...func(*distlock.Config)) {
	s.record("%s (m%d) replaces %s", next.name, next.i, r.name)
	s.replicas[slices.Index(s.replicas, r)] = next
	changes := append(inherit, s.configuration(next))
	s.host(next).nameClashed.Store(s.host(r).nameClashed.Load())
	next.busy <- struct{}{} // later actions on next wait for its start
	s.stopForGood(r, graceful, func() {
		defer func() { <-next.busy }()
		time.Sleep(down)
		for _, change := range changes {
			change(&next.cfg)
		}
		next.run()
	})
}

// stopForGood stops r, which never starts again, and then calls next.
func (s *swarm) stopForGood(r *replica, graceful bool, next func()) {
	keepsDisk := s.plan.isDurable() && slices.ContainsFunc(s.replicas, func(o *replica) bool { return o.name == r.name })
	h := s.host(r)
	began := time.Now() // the goodbye that matters may be that of a restart which is still under way
	s.background(r, func() {
		s.stop(r, graceful, 0)
		h.vanished.Store(!keepsDisk && s.ledger.calmSince().After(began))
		h.goneAt = time.Now()
		h.gone.Store(true)
		next()
	})
	if s.plan.silencesPods {
		s.silenceWhenGone(h)
	}
}

func (s *swarm) scaleUp(step swarmStep) { s.addEnoughForACluster(step.rng) }

// addEnoughForACluster starts Expect processes, or sometimes one less.
func (s *swarm) addEnoughForACluster(rng *rand.Rand, changes ...func(*distlock.Config)) (added []*replica) {
	for range min(max(1, s.expect-rng.IntN(4)/3), mostSwarmProcesses-len(s.replicas)) {
		added = append(added, s.addProcess(rng, changes...))
	}
	s.record("added: %s", names(added))
	return added
}

// addProcess starts one more process that may vote.
func (s *swarm) addProcess(rng *rand.Rand, changes ...func(*distlock.Config)) *replica {
	r := s.create(rng, "", "", false)
	s.configuration(r)(&r.cfg)
	for _, change := range changes {
		change(&r.cfg)
	}
	s.start(r, randomDuration(rng, 300*time.Millisecond))
	s.replicas = append(s.replicas, r)
	return r
}

func (s *swarm) scaleDown(step swarmStep) {
	s.stopEach(step, !oneIn(step.rng, 3), func(r *replica, graceful bool, _ time.Duration) { s.removeUnlessNeeded(r, graceful) })
}

// removeUnlessNeeded stops r for good, but keeps as many processes that may vote as a new cluster
// needs.
func (s *swarm) removeUnlessNeeded(r *replica, graceful bool) {
	_, mayVote := split(without(s.replicas, r), func(o *replica) bool { return s.host(o).noVote })
	if len(mayVote) < max(1, s.expect) {
		s.record("%s stays", r.name)
		return
	}
	s.replicas, s.shrunk = without(s.replicas, r), true
	s.stopForGood(r, graceful, func() {})
}

func (s *swarm) updateTimeouts(step swarmStep) {
	s.update(step, func(next *swarmSettings) { next.drawTimeouts(step.rng) })
}

// rollBack returns to the previous timeouts.
func (s *swarm) rollBack(step swarmStep) {
	s.update(step, func(next *swarmSettings) {
		next.ttl, next.witnessTimeout, next.timeoutIsUnset = s.previous.ttl, s.previous.witnessTimeout, s.previous.timeoutIsUnset
	})
}

// update begins a rolling update, which replaces one that is in progress. Other steps go on
// meanwhile.
func (s *swarm) update(step swarmStep, change func(*swarmSettings)) {
	next, graceful, waits := s.settings, !oneIn(step.rng, 4), !oneIn(step.rng, 4)
	change(&next)
	s.use(next)
	s.record("a rolling update to %+v begins (graceful: %v, waits until ready: %v)", next, graceful, waits)
	s.updates++
	u := &swarmUpdate{swarm: s, number: s.updates, rng: step.rng, graceful: graceful, waits: waits, outdated: slices.Clone(s.replicas)}
	u.proceed()
}

// swarmUpdate is a rolling update in progress.
type swarmUpdate struct {
	swarm           *swarm
	number          int
	rng             *rand.Rand
	graceful, waits bool
	outdated        []*replica
	latest          *replica // nil before the first
	began           time.Time
}

// proceed replaces the next process if that is due, and comes back later.
func (u *swarmUpdate) proceed() {
	s := u.swarm
	u.outdated, _ = split(u.outdated, func(r *replica) bool { return slices.Contains(s.replicas, r) })
	if u.number != s.updates || len(u.outdated) == 0 {
		return
	}
	isReady := u.latest == nil || isInService(u.latest)
	if isReady || !u.waits || time.Since(u.began) > updateReadyTimeout {
		u.renewNext()
	}
	s.later(500*time.Millisecond, u.proceed)
}

func (u *swarmUpdate) renewNext() {
	r := u.outdated[0]
	u.swarm.record("the update reaches %s", r.name)
	u.outdated, u.began = u.outdated[1:], time.Now()
	u.latest = u.swarm.renew(u.rng, r, u.graceful, randomDuration(u.rng, 300*time.Millisecond))
}

// misconfigure restarts r with a wrong configuration, and later with the right one.
func (s *swarm) misconfigure(r *replica, step swarmStep, mistake func(*distlock.Config)) {
	s.correctLater(r, step.lasts)
	s.restartWith(r, !oneIn(step.rng, 4), 0, mistake)
}

// correctLater counts the configuration of r as a fault for d, and then restarts r without it.
func (s *swarm) correctLater(r *replica, d time.Duration) {
	s.ledger.noteFault(d, r)
	s.later(d, func() {
		s.record("the mistake of %s is corrected", r.name)
		s.restartWith(r, true, 0, s.configuration(r))
	})
}

func useWrongSecret(cfg *distlock.Config) {
	cfg.Secret, cfg.Insecure = strings.Repeat("wrong", 8), false
}

func (s *swarm) useWrongName(step swarmStep) {
	r, other := s.choose(step)[0], s.pick(step.rng, 1)[0]
	s.record("%s takes the name of %s", r.name, other.name)
	s.host(r).nameClashed.Store(true)
	s.host(other).nameClashed.Store(true)
	s.misconfigure(r, step, func(cfg *distlock.Config) { cfg.Name = other.name })
}

// reform asks r to reform the cluster, and reports whether it could ask.
func (s *swarm) reform(r *replica, gone ...string) bool {
	select {
	case r.busy <- struct{}{}: // a restart would change its Config
		defer func() { <-r.busy }()
	default:
		return false
	}
	var err error
	switch c := r.cluster(); {
	case r.clock.Stopped() || s.host(r).gone.Load():
		return false
	case c != nil:
		s.reformed = true // also a call that fails may have an effect
		err = c.Reform(s.w.until(2*time.Second), gone...)
	case r.cfg.DataDir != "" && !r.cfg.NoVote && r.present.Load() != nil:
		// A DataDir that was never used would refuse the file.
		s.reformed = true
		err = os.WriteFile(filepath.Join(r.cfg.DataDir, "reform"), []byte(strings.Join(gone, "\n")), 0o600)
	default:
		return false
	}
	s.record("Reform on %s: %v", r.name, err)
	return err == nil
}
