package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"
)

const (
	seeds        = 3  // number of addresses in each member's Config.Peers
	realOfMany   = 6  // real members of the largest fleet: voters, standbys and one client
	swarmPace    = 64 // number of simulated members that join concurrently
	fleetTimeout = 2 * time.Minute
)

// fleets measures fleets of several sizes: the time to form, the idle cost with and without locks,
// and the effect of killing the leader.
func (b *bench) fleets(ctx context.Context) error {
	r := &fleetReport{
		together: [][]string{{"members", "simultaneous start: all have a session and see each other", "new member has a session", "all see the new member"}},
		idle: [][]string{{
			"members", "locks held", "leader CPU (of one core)", "leader resident memory", "leader goroutines",
			"leader TCP traffic", "client CPU (of one core)", "client resident memory",
			"loopback traffic per member", "log entries",
		}},
		death: [][]string{{"members", "all sessions reach the new leader", "all were granted another lock", "all see the old leader as dead", "locks held by others", "lost"}},
	}
	for _, n := range b.sizes {
		if err := b.fleetOf(ctx, n, 0, r); err != nil {
			return err
		}
	}
	if b.swarm > 0 {
		if err := b.fleetOf(ctx, realOfMany, b.swarm-realOfMany, r); err != nil {
			return err
		}
	}
	writeTable(b.out, "A fleet starts", r.together)
	writeTable(b.out, fmt.Sprintf("A fleet idles for %s", b.idle), r.idle)
	writeTable(b.out, "The leader of a fleet is killed", r.death)
	return nil
}

// fleetReport gathers the rows of the three tables.
type fleetReport struct{ together, idle, death [][]string }

// fleetOf measures a fleet of n processes, plus one process that simulates swarm members.
func (b *bench) fleetOf(ctx context.Context, n, swarm int, r *fleetReport) (err error) {
	f, err := b.newFleet(n, swarm)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.end()) }()
	for _, step := range []func(context.Context, *sizedFleet, *fleetReport) error{b.forms, b.idles, b.leaderDies} {
		if err := step(ctx, f, r); err != nil {
			return fmt.Errorf("%d members: %w", n+swarm, err)
		}
	}
	return nil
}

// profiled runs do, and profiles all processes meanwhile if -profile is set.
func (b *bench) profiled(ctx context.Context, f *sizedFleet, phase string, do func() error) error {
	if b.profile == "" {
		return do()
	}
	folder, err := filepath.Abs(b.profile)
	if err != nil {
		return err
	}
	all := func(what string) error {
		_, err := f.all(ctx, func(i int) command {
			return command{Do: what, File: filepath.Join(folder, fmt.Sprintf("%s-%d-%s.%s", partFleet, f.real+f.swarm, phase, f.procs[i].name))}
		})
		return err
	}
	if err := all(doProfile); err != nil {
		return err
	}
	return errors.Join(do(), all(doWrite))
}

// forms starts all members, and one more after the cluster has formed.
func (b *bench) forms(ctx context.Context, f *sizedFleet, r *fleetReport) error {
	b.note("fleet: %s members start", f)
	f.procs = make([]*process, f.real)
	for i := range f.procs {
		if err := f.launch(i); err != nil {
			return err
		}
	}
	began := time.Now()
	f.alive = f.real
	if err := concurrently(f.real, func(i int) error { return f.join(ctx, i) }); err != nil {
		return err
	}
	if f.swarm > 0 {
		p, err := launch(swarmName, filepath.Join(f.folder, "swarm.log"))
		if err != nil {
			return err
		}
		f.procs = append(f.procs, p)
		s := &swarm{AtOnce: swarmPace}
		for i := range f.swarm {
			s.Joins = append(s.Joins, join{Name: fmt.Sprintf("s%d", i+1), Bind: f.addrs[f.real+1+i], Peers: f.seeds})
		}
		began = time.Now()
		if err := b.profiled(ctx, f, "joins", func() error {
			_, err := p.call(ctx, command{Do: doSwarm, Swarm: s, Timeout: fleetTimeout})
			return err
		}); err != nil {
			return err
		}
		f.alive += f.swarm
	} else if err := f.await(ctx, await{Alive: f.alive}); err != nil {
		return err
	}
	whole := short(time.Since(began))
	b.note("fleet: formed after %s", whole)
	if f.swarm > 0 {
		whole += " (sessions only)"
		if err := f.await(ctx, await{Least: f.alive * 95 / 100}); err != nil {
			return err
		}
	}
	if err := sleep(ctx, b.settle); err != nil {
		return err
	}
	more, err := launch(nameOf(f.real), filepath.Join(f.folder, "more.log"))
	if err != nil {
		return err
	}
	f.procs = append(f.procs, more)
	began = time.Now()
	j := &join{Name: more.name, Bind: f.addrs[f.real], Peers: f.seeds, Expect: f.expect}
	if _, err := more.call(ctx, command{Do: doJoin, Join: j}); err != nil {
		return err
	}
	session := time.Since(began)
	f.alive++
	seen := notSimulated
	if f.swarm == 0 {
		if err := f.await(ctx, await{Alive: f.alive}); err != nil {
			return err
		}
		seen = short(time.Since(began))
	}
	r.together = append(r.together, []string{f.String(), whole, short(session), seen})
	return nil
}

// idles measures the idle fleet, first without locks and then with locks.
func (b *bench) idles(ctx context.Context, f *sizedFleet, r *fleetReport) error {
	free, err := b.measureIdle(ctx, f)
	if err != nil {
		return err
	}
	total := 0
	if _, err := f.all(ctx, func(i int) command {
		return command{Do: doHold, Load: &load{Callers: 64, Pairs: f.share(i, b.held), Prefix: f.procs[i].name}, Timeout: fleetTimeout}
	}); err != nil {
		return err
	}
	for i := range f.procs {
		total += f.share(i, b.held)
	}
	held, err := b.measureIdle(ctx, f)
	if err != nil {
		return err
	}
	r.idle = append(r.idle, free.row(f, 0, nil), held.row(f, total, free))
	return nil
}

// idleCost is the resource usage of an idle fleet.
type idleCost struct {
	leader, other processCost
	goroutines    int
	bytes         float64 // loopback bytes per second and member
	packets       float64
	entries       float64 // log entries per second
}

// processCost is the resource usage of one process.
type processCost struct {
	cpu      float64 // fraction of a core
	resident int64
	streamed float64 // bytes per second, in both directions
}

// measureIdle waits for the fleet to settle, then measures its idle cost.
func (b *bench) measureIdle(ctx context.Context, f *sizedFleet) (*idleCost, error) {
	if err := sleep(ctx, b.settle); err != nil {
		return nil, err
	}
	b.note("fleet: %s members idle for %s", f, b.idle)
	leader, other, err := f.roles(ctx)
	if err != nil {
		return nil, err
	}
	var index [3]uint64
	var asked [3]time.Time
	// Reading the log index adds entries itself. The first two readings show how many.
	look := func(i int) error {
		asked[i] = time.Now()
		a, err := f.procs[other].call(ctx, command{Do: doIndex})
		index[i] = a.Index
		return err
	}
	if err := errors.Join(look(0), look(1)); err != nil {
		return nil, err
	}
	var lo traffic
	procs := []*process{f.procs[leader], f.procs[other]}
	var before [2]*usage
	for i, p := range procs {
		a, err := p.call(ctx, command{Do: doUsage})
		if err != nil {
			return nil, err
		}
		before[i] = a.Usage
	}
	if err := lo.read(); err != nil {
		return nil, err
	}
	began := time.Now()
	if err := sleep(ctx, b.idle); err != nil {
		return nil, err
	}
	took := time.Since(began).Seconds()
	now := lo
	if err := now.read(); err != nil {
		return nil, err
	}
	out := &idleCost{
		bytes:   float64(now.bytes-lo.bytes) / took / float64(f.alive),
		packets: float64(now.packets-lo.packets) / took / float64(f.alive),
	}
	for i, p := range procs {
		a, err := p.call(ctx, command{Do: doUsage})
		if err != nil {
			return nil, err
		}
		u := a.Usage
		s := processCost{(u.CPU - before[i].CPU).Seconds() / took, u.Resident, float64(u.Streamed-before[i].Streamed) / took}
		if i == 0 {
			out.leader = s
			out.goroutines = u.Goroutines
		} else {
			out.other = s
		}
	}
	if err := look(2); err != nil {
		return nil, err
	}
	out.entries = max(0, float64(index[2]-index[1])-float64(index[1]-index[0])) / asked[2].Sub(asked[1]).Seconds()
	return out, nil
}

// row returns a table row. If free is not nil, the row includes the ratios to free.
func (m *idleCost) row(f *sizedFleet, held int, free *idleCost) []string {
	ratio := func(now, was float64) string {
		if free == nil || was == 0 {
			return ""
		}
		return fmt.Sprintf(" (%.2f)", now/was)
	}
	if free == nil {
		free = m
		ratio = func(float64, float64) string { return "" }
	}
	locks := "none"
	if held > 0 {
		locks = grouped(int64(held))
	}
	if m.leader.resident == 0 {
		const no = "not measured here"
		return []string{f.String(), locks, no, no, fmt.Sprint(m.goroutines), no, no, no, no, fmt.Sprintf("%.1f/s", m.entries)}
	}
	loopback := fmt.Sprintf("%.1f packets/s, %.2f kB/s", m.packets, m.bytes/1000) + ratio(m.bytes, free.bytes)
	if f.swarm > 0 {
		loopback = notSimulated
	}
	return []string{
		f.String(), locks,
		fmt.Sprintf("%.2f %%", 100*m.leader.cpu) + ratio(m.leader.cpu, free.leader.cpu),
		mebi(m.leader.resident), grouped(int64(m.goroutines)),
		fmt.Sprintf("%.1f kB/s", m.leader.streamed/1000) + ratio(m.leader.streamed, free.leader.streamed),
		fmt.Sprintf("%.2f %%", 100*m.other.cpu) + ratio(m.other.cpu, free.other.cpu), mebi(m.other.resident),
		loopback,
		fmt.Sprintf("%.1f/s", m.entries) + ratio(m.entries, free.entries),
	}
}

// leaderDies kills the leader while all members hold locks.
func (b *bench) leaderDies(ctx context.Context, f *sizedFleet, r *fleetReport) error {
	leader, _, err := f.roles(ctx)
	if err != nil {
		return err
	}
	b.note("fleet: the leader of %s members dies", f)
	dead := f.procs[leader]
	held := 0
	for i := range f.procs {
		if i != leader {
			held += f.share(i, b.held)
		}
	}
	began := time.Now()
	if err := dead.kill(); err != nil {
		return err
	}
	f.procs[leader] = nil
	f.alive--
	var took [3]time.Duration
	err = b.profiled(ctx, f, "dies", func() error {
		return concurrently(len(took), func(i int) (err error) {
			switch i {
			case 0:
				err = f.await(ctx, await{Not: dead.name})
			case 1:
				_, err = f.all(ctx, func(i int) command {
					return command{Do: doPair, Key: "after-" + f.procs[i].name, Timeout: fleetTimeout}
				})
			case 2:
				if f.swarm == 0 {
					err = f.await(ctx, await{Alive: f.alive, Not: dead.name})
				}
			}
			took[i] = time.Since(began)
			return err
		})
	})
	if err != nil {
		return err
	}
	answers, err := f.all(ctx, func(int) command { return command{Do: doLost} })
	if err != nil {
		return err
	}
	lost := 0
	for _, a := range answers {
		lost += a.Lost
	}
	seen := notSimulated
	if f.swarm == 0 {
		seen = short(took[2])
	}
	r.death = append(r.death, []string{f.String(), short(took[0]), short(took[1]), seen, grouped(int64(held)), fmt.Sprintf("%d locks", lost)})
	return nil
}
