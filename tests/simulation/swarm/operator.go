//go:build long || slowbuild

package swarm

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/formation/advice"
	"github.com/godistlock/distlock/tests/simulation/world"
)

const (
	mostSwarmProcesses = 8
	wrongGroup         = "other"
	// updateReadyTimeout is how long a rolling update waits for a process to become ready before
	// moving on anyway.
	updateReadyTimeout = 6 * time.Second
)

var operatorActions = []stepKind{
	{name: "restart gracefully", do: func(s *Swarm, step swarmStep) { s.stopEach(step, true, s.RestartInPlace) }},
	{name: "kill", do: func(s *Swarm, step swarmStep) { s.stopEach(step, false, s.RestartInPlace) }},
	{name: "reboot", do: func(s *Swarm, step swarmStep) { s.stopEach(step, world.OneIn(step.rng, 2), s.Reboot) }},
	{name: "replace", do: func(s *Swarm, step swarmStep) {
		s.stopEach(step, world.OneIn(step.rng, 2), func(r *world.Replica, graceful bool, down time.Duration) { s.renew(step.rng, r, graceful, down) })
	}},
	{name: "lose with the disk", fits: Plan.canScale, do: func(s *Swarm, step swarmStep) {
		s.stopEach(step, false, func(r *world.Replica, graceful bool, down time.Duration) {
			s.ReplaceWithoutDisk(step.rng, r, graceful, down)
		})
	}},
	{name: "scale up", fits: Plan.canScale, do: (*Swarm).scaleUp},
	{name: "scale down", fits: Plan.canScale, do: (*Swarm).scaleDown},
	{name: "pause a job", fits: Plan.hasJobs, do: (*Swarm).pauseJob},
	{name: "trigger a job", fits: Plan.hasJobs, do: (*Swarm).triggerJob},
	{name: "update the timeouts", do: (*Swarm).updateTimeouts},
	{name: "update the timeouts, and roll back", do: func(s *Swarm, step swarmStep) {
		s.updateTimeouts(step)
		s.Later(step.lasts, func() { s.rollBack(step) })
	}},
	{name: "add directories", fits: func(p Plan) bool { return !p.isDurable() && p.platform != world.Deployment && p.discovery != "" }, do: func(s *Swarm, step swarmStep) {
		s.update(step, func(next *Settings) { next.Durable = true })
		s.ledger.noteFault(step.lasts) // the in-memory cluster terminates with its last voter
	}},
	{name: "add the witness", fits: func(p Plan) bool { return !p.HasWitness() }, do: func(s *Swarm, step swarmStep) {
		s.update(step, func(next *Settings) { next.witness = true })
	}},
	// A rollback must wait for the leader's clock to pass the highest token. If clocks were days
	// apart, our simulated operator would stop the last voter long before then.
	{name: "add the witness, and roll back", fits: func(p Plan) bool { return !p.HasWitness() && !p.wallsDiffer }, do: func(s *Swarm, step swarmStep) {
		s.update(step, func(next *Settings) { next.witness = true })
		s.Later(2*step.lasts, func() { s.removeWitness(step) })
	}},
}

var operatorMistakes = []stepKind{
	{name: "use the name of another process", do: (*Swarm).useWrongName},
	{name: "use another Group", do: func(s *Swarm, step swarmStep) {
		// Skip this if the DataDir may be empty, because the other Group would claim it permanently.
		if r := s.choose(step)[0]; !s.Durable || s.Plan.isDurable() && r.Cluster() != nil {
			s.misconfigure(r, step, func(cfg *distlock.Config) { cfg.Group = wrongGroup })
		}
	}},
	{name: "use another Secret", do: func(s *Swarm, step swarmStep) {
		s.misconfigure(s.choose(step)[0], step, useWrongSecret)
	}},
	// Durable fleets are excluded, because another service could take over the witness record while
	// the cluster is stopped.
	{name: "give another service the same Group", fits: func(p Plan) bool { return p.HasWitness() && !p.isDurable() }, do: (*Swarm).runOtherService},
	{name: "use Peers where nothing runs", do: func(s *Swarm, step swarmStep) {
		s.Checker.breaks(votersAreListed)
		for _, r := range s.choose(step) {
			s.misconfigure(r, step, func(cfg *distlock.Config) { cfg.Peers, cfg.Discover = wrongPeers, nil })
		}
	}},
	{name: "list only the processes that are ready", fits: Plan.listsWhatRuns, do: func(s *Swarm, step swarmStep) {
		s.Checker.breaks(votersAreListed)
		for _, r := range s.beginIsland(step) {
			unready := &s.Host(r).unready
			unready.Add(1)
			s.Later(step.lasts, func() { unready.Add(-1) })
		}
		s.scaleUp(step)
	}},
	{name: "create an empty reform file during a partition", fits: Plan.isDurable, do: (*Swarm).createEmptyReformFile},
	{name: "call Reform during a partition", do: func(s *Swarm, step swarmStep) {
		r := s.beginIsland(step)[0]
		if world.OneIn(step.rng, 2) {
			r = s.Pick(step.rng, 1)[0]
		}
		s.Later(step.lasts/3, func() {
			s.Checker.breaks(reformIsTrue)
			s.Reform(r)
		})
	}},
}

// stopEach calls stop for each of step's targets, passing a random downtime.
func (s *Swarm) stopEach(step swarmStep, graceful bool, stop func(r *world.Replica, graceful bool, down time.Duration)) {
	s.Record("the next processes %s", map[bool]string{true: "leave", false: "are killed"}[graceful])
	some, longest := s.choose(step), world.OneOf(step.rng, 50*time.Millisecond, 500*time.Millisecond, step.lasts)
	for _, r := range some {
		stop(r, graceful, world.RandomDuration(step.rng, longest))
	}
}

// restartWith restarts r in place, applying changes to its existing Config.
func (s *Swarm) restartWith(r *world.Replica, graceful bool, down time.Duration, changes ...func(*distlock.Config)) {
	s.Background(r, func() {
		if s.Host(r).Gone.Load() {
			return
		}
		s.Stop(r, graceful, down)
		time.Sleep(down)
		for _, change := range changes {
			change(&r.Config)
		}
		r.Run()
	})
}

// RestartInPlace stops r and restarts it on the same host after down.
func (s *Swarm) RestartInPlace(r *world.Replica, graceful bool, down time.Duration) {
	s.restartWith(r, graceful, down)
}

// restartEmpty kills r and restarts it with an empty DataDir.
func (s *Swarm) restartEmpty(r *world.Replica) {
	s.Record("%s restarts with an empty DataDir", r.Name)
	dir := s.World.T.TempDir()
	s.restartWith(r, false, 0, func(cfg *distlock.Config) {
		r.Problem.Store("")
		cfg.DataDir = dir
	})
}

// Reboot restarts r along with its machine, so the new process has no proof that the old one died.
func (s *Swarm) Reboot(r *world.Replica, graceful bool, down time.Duration) {
	boot := fmt.Sprintf("boot of %s at %s", r.IP, time.Since(s.World.Began))
	s.restartWith(r, graceful, down, func(*distlock.Config) { r.Proof.Boot = boot })
}

// renew replaces r the way its platform would, and returns the replacement, which uses the current
// settings. On fixed machines, the replacement is r itself.
func (s *Swarm) renew(rng *rand.Rand, r *world.Replica, graceful bool, down time.Duration) *world.Replica {
	if s.Platform == world.Machines {
		s.restartWith(r, graceful, down, s.configuration(r))
		return r
	}
	next := s.create(rng, world.IfTrue(s.Platform == world.StatefulSet, r.Name), "", s.Host(r).noVote)
	s.Shrunk = s.Shrunk || !s.Plan.isDurable()
	s.replaceWith(r, next, graceful, down, func(cfg *distlock.Config) { cfg.DataDir = r.Config.DataDir })
	return next
}

// ReplaceWithoutDisk replaces r with a process that has a new name and an empty DataDir.
func (s *Swarm) ReplaceWithoutDisk(rng *rand.Rand, r *world.Replica, graceful bool, down time.Duration) {
	s.Shrunk = true
	s.replaceWith(r, s.create(rng, "", "", s.Host(r).noVote), graceful, down)
}

// Stop stops r's process, which the caller will leave stopped for down. A graceful shutdown only
// counts as a fault if too few processes remain to form a majority. Stop is safe for concurrent
// use.
func (s *Swarm) Stop(r *world.Replica, graceful bool, down time.Duration) {
	noteFault := func() {
		staying := slices.DeleteFunc(slices.Clone(s.AllHosts()), func(h *Host) bool {
			return h.noVote || len(h.Busy) > 0 || h.Cluster() == nil
		})
		if !graceful || len(staying) < 2 {
			s.ledger.noteFault(down, r)
		}
	}
	noteFault()
	r.End(graceful)
	s.Host(r).Exited.Store(r.Present.Load())
	noteFault() // others may have started shutting down in the meantime
}

// replaceWith permanently stops r, and starts next in its place after down.
func (s *Swarm) replaceWith(r, next *world.Replica, graceful bool, down time.Duration, inherit ...func(*distlock.Config)) {
	s.Record("%s (m%d) replaces %s", next.Name, next.Index, r.Name)
	s.Replicas[slices.Index(s.Replicas, r)] = next
	changes := append(inherit, s.configuration(next))
	s.Host(next).nameClashed.Store(s.Host(r).nameClashed.Load())
	next.Busy <- struct{}{} // make later actions on next wait until it has started
	s.StopForGood(r, graceful, func() {
		defer func() { <-next.Busy }()
		time.Sleep(down)
		for _, change := range changes {
			change(&next.Config)
		}
		next.Run()
	})
}

// StopForGood permanently stops r in the background, and then calls next.
func (s *Swarm) StopForGood(r *world.Replica, graceful bool, next func()) {
	keepsDisk := s.Plan.isDurable() && slices.ContainsFunc(s.Replicas, func(o *world.Replica) bool { return o.Name == r.Name })
	h := s.Host(r)
	began := time.Now() // the relevant leave notice may come from a restart still in progress
	s.Background(r, func() {
		s.ledger.observeAllRoles() // r may lead a cluster that is too new to have been sampled
		s.Stop(r, graceful, 0)
		h.goneAt = time.Now()
		h.diskIsGone.Store(!keepsDisk)
		h.vanished.Store(!keepsDisk && s.ledger.calmSince().After(began))
		h.Gone.Store(true)
		next()
	})
	if s.Plan.SilencesPods {
		s.silenceWhenGone(h)
	}
}

func (s *Swarm) scaleUp(step swarmStep) { s.addEnoughForACluster(step.rng) }

// addEnoughForACluster starts Expect processes, or occasionally one fewer.
func (s *Swarm) addEnoughForACluster(rng *rand.Rand, changes ...func(*distlock.Config)) (added []*world.Replica) {
	for range min(max(1, s.Expect-rng.IntN(4)/3), mostSwarmProcesses-len(s.Replicas)) {
		added = append(added, s.AddProcess(rng, changes...))
	}
	s.Record("added: %s", world.Names(added))
	return added
}

// AddProcess starts one more process that may vote.
func (s *Swarm) AddProcess(rng *rand.Rand, changes ...func(*distlock.Config)) *world.Replica {
	r := s.create(rng, "", "", false)
	s.configuration(r)(&r.Config)
	for _, change := range changes {
		change(&r.Config)
	}
	s.Start(r, world.RandomDuration(rng, 300*time.Millisecond))
	s.Replicas = append(s.Replicas, r)
	return r
}

func (s *Swarm) scaleDown(step swarmStep) {
	s.stopEach(step, !world.OneIn(step.rng, 3), func(r *world.Replica, graceful bool, _ time.Duration) { s.removeUnlessNeeded(r, graceful) })
}

// removeUnlessNeeded permanently stops r, unless that would leave too few potential voters to
// bootstrap a new cluster.
func (s *Swarm) removeUnlessNeeded(r *world.Replica, graceful bool) {
	_, mayVote := Split(world.Without(s.Replicas, r), func(o *world.Replica) bool { return s.Host(o).noVote })
	if len(mayVote) < max(1, s.Expect) {
		s.Record("%s stays", r.Name)
		return
	}
	s.Replicas, s.Shrunk = world.Without(s.Replicas, r), true
	s.StopForGood(r, graceful, func() {})
}

func (s *Swarm) updateTimeouts(step swarmStep) {
	s.update(step, func(next *Settings) { next.drawTimeouts(step.rng) })
}

// rollBack starts a rolling update that restores the previous timeouts.
func (s *Swarm) rollBack(step swarmStep) {
	s.update(step, func(next *Settings) {
		next.TTL, next.witnessTimeout, next.timeoutIsUnset = s.previous.TTL, s.previous.witnessTimeout, s.previous.timeoutIsUnset
	})
}

// update starts a rolling update, superseding any that is in progress. Other steps continue while
// it runs.
func (s *Swarm) update(step swarmStep, change func(*Settings)) {
	next, graceful, waits := s.Settings, !world.OneIn(step.rng, 4), !world.OneIn(step.rng, 4)
	change(&next)
	s.use(next)
	s.Record("a rolling update to %+v begins (graceful: %v, waits until ready: %v)", next, graceful, waits)
	s.updates++
	u := &swarmUpdate{swarm: s, number: s.updates, rng: step.rng, graceful: graceful, waits: waits, outdated: slices.Clone(s.Replicas)}
	u.proceed()
}

// swarmUpdate is a rolling update in progress.
type swarmUpdate struct {
	swarm           *Swarm
	number          int
	rng             *rand.Rand
	graceful, waits bool
	outdated        []*world.Replica
	latest          *world.Replica // the latest replacement; nil before the first
	began           time.Time
}

// proceed replaces the next process if it's time to, and reschedules itself.
func (u *swarmUpdate) proceed() {
	s := u.swarm
	u.outdated, _ = Split(u.outdated, func(r *world.Replica) bool { return slices.Contains(s.Replicas, r) })
	if u.number != s.updates || len(u.outdated) == 0 {
		return
	}
	isReady := u.latest == nil || isInService(u.latest)
	if isReady || !u.waits || time.Since(u.began) > updateReadyTimeout {
		u.renewNext()
	}
	s.Later(500*time.Millisecond, u.proceed)
}

func (u *swarmUpdate) renewNext() {
	r := u.outdated[0]
	u.swarm.Record("the update reaches %s", r.Name)
	u.outdated, u.began = u.outdated[1:], time.Now()
	u.latest = u.swarm.renew(u.rng, r, u.graceful, world.RandomDuration(u.rng, 300*time.Millisecond))
}

// misconfigure restarts r with a bad configuration, and later restarts it with the correct one.
func (s *Swarm) misconfigure(r *world.Replica, step swarmStep, mistake func(*distlock.Config)) {
	s.correctLater(r, step.lasts)
	s.restartWith(r, !world.OneIn(step.rng, 4), 0, mistake)
}

// correctLater records r's misconfiguration as a fault lasting d, and then restarts r with the
// correct configuration.
func (s *Swarm) correctLater(r *world.Replica, d time.Duration) {
	s.ledger.noteFault(d, r)
	s.Later(d, func() {
		s.Record("the mistake of %s is corrected", r.Name)
		s.restartWith(r, true, 0, s.configuration(r))
	})
}

func useWrongSecret(cfg *distlock.Config) {
	cfg.Secret, cfg.Insecure = strings.Repeat("wrong", 8), false
}

func (s *Swarm) useWrongName(step swarmStep) {
	r, other := s.choose(step)[0], s.Pick(step.rng, 1)[0]
	s.Record("%s takes the name of %s", r.Name, other.Name)
	s.Host(r).nameClashed.Store(true)
	s.Host(other).nameClashed.Store(true)
	s.misconfigure(r, step, func(cfg *distlock.Config) { cfg.Name = other.Name })
}

// Reform requests a Reform on r, through the API or the "reform" file. It reports whether the
// request was made without an error. Like a real operator, it retries if the error says so. That
// happens when a process exits while it is being notified.
func (s *Swarm) Reform(r *world.Replica, gone ...string) bool {
	const retries = 3
	err := s.requestReform(r, gone)
	for range retries {
		if err == nil || !strings.Contains(err.Error(), "try again") {
			break
		}
		s.Wait(time.Second)
		err = s.requestReform(r, gone)
		if err != nil && strings.Contains(err.Error(), "nothing to fix") {
			return true // the processes that were notified have already formed the next cluster
		}
	}
	return err == nil
}

var errCannotAsk = errors.New("the process can't be asked for a Reform")

func (s *Swarm) requestReform(r *world.Replica, gone []string) error {
	select {
	case r.Busy <- struct{}{}: // block restarts, which would modify r.Config
		defer func() { <-r.Busy }()
	default:
		return errCannotAsk
	}
	var err error
	switch c := r.Cluster(); {
	case r.Clock.Stopped() || s.Host(r).Gone.Load():
		return errCannotAsk
	case c != nil:
		s.reformed = true // even a failed call may take effect
		err = c.Reform(s.World.Until(2*time.Second), gone...)
	case r.Config.DataDir != "" && !r.Config.NoVote && r.Present.Load() != nil:
		// A process whose DataDir has never been used would reject the file.
		s.reformed = true
		// A process that has just started doesn't report anybody yet, and an empty file is ignored.
		s.WaitFor(2*time.Second, func() bool { return len(gone)+len(reportedMissing(r)) > 0 })
		err = writeReformFile(r, slices.Concat(gone, reportedMissing(r)))
	default:
		return errCannotAsk
	}
	s.Record("Reform on %s: %v", r.Name, err)
	return err
}

func writeReformFile(r *world.Replica, gone []string) error {
	return os.WriteFile(filepath.Join(r.Config.DataDir, "reform"), []byte(strings.Join(gone, "\n")), 0o600)
}

// reportedMissing returns the members and addresses that r's log reports as missing. An operator
// copies them into the "reform" file, which only confirms those that it names.
func reportedMissing(r *world.Replica) (names []string) {
	n := r.RunningNode()
	if n == nil {
		return nil
	}
	for _, m := range slices.Concat(n.Formation.Voters.Missing(), n.Formation.Quorum.NeededByReform()) {
		names = append(names, m.Name)
	}
	const tooFew = true
	return append(names, advice.Gone(n.Formation.RollCalls.Latest(), tooFew)...)
}

// createEmptyReformFile does what "cat >reform" does before the operator has typed a name. That
// confirms nobody, so it violates no condition.
func (s *Swarm) createEmptyReformFile(step swarmStep) {
	r := s.beginIsland(step)[0]
	s.Later(step.lasts/3, func() {
		s.Background(r, func() {
			if r.Cluster() != nil && r.Config.DataDir != "" {
				s.Record("an empty reform file for %s: %v", r.Name, writeReformFile(r, nil))
			}
		})
	})
}
