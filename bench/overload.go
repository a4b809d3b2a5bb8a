package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
)

// benchSecret is a dummy secret.
var benchSecret = strings.Repeat("measured", 4)

// strain is one way in which the processes of a cluster lack processor time.
type strain struct {
	name       string
	goroutines int // that compute, for each processor
	leaderOnly bool
	failure    func(*process) error // ends the leader during the strain; may be nil
	run, stop  time.Duration        // the period of a process that is throttled
}

var strains = []strain{
	{name: "all-50", goroutines: 50},
	{name: "all-100", goroutines: 100},
	{name: "kill-30", goroutines: 30, failure: (*process).kill},
	{name: "vanish-30", goroutines: 30, failure: vanish},
	{name: "leader-50", goroutines: 50, leaderOnly: true},
	{name: "stop-450ms", run: 50 * time.Millisecond, stop: 450 * time.Millisecond},
	{name: "stop-900ms", run: 100 * time.Millisecond, stop: 900 * time.Millisecond},
	{name: "leader-stopped", leaderOnly: true, stop: 3 * time.Second},
}

// vanish stops p for good. Its connections stay open, as after the failure of its machine.
func vanish(p *process) error { return p.child.Pause() }

func strainNames() (names []string) {
	for _, s := range strains {
		names = append(names, s.name)
	}
	return names
}

// overload measures three voters and a client with a secret under each strain. Each
// member holds one lock, and takes others one after the other.
func (b *bench) overload(ctx context.Context) error {
	rows := [][]string{{
		"strain", "store", "for", "scheduling delay", "grants", "median Lock", "in delays", "longest Lock",
		"elections", "first after", "locks lost", "all grant again after",
	}}
	for i, name := range b.strains {
		s := strains[slices.Index(strainNames(), name)]
		for _, store := range b.stores {
			f, err := b.startVariant(ctx, store, fmt.Sprint(i, "-", name), variant{secret: benchSecret, clients: 1})
			if err != nil {
				return err
			}
			result, err := b.endure(ctx, f, s)
			if err := errors.Join(err, f.end()); err != nil {
				return err
			}
			row := append([]string{name, store}, result.cells()...)
			b.note("overload: %v", row)
			rows = append(rows, row)
		}
	}
	writeTable(b.out, "Processes that lack processor time", rows)
	return nil
}

// endurance is what a strain has cost. Each time is that of the member for which it is longest.
type endurance struct {
	lasted, delay   time.Duration
	grants, lost    int
	median, longest time.Duration
	elections       []time.Duration // after the leader's failure, or else after the strain began
	again           time.Duration
}

func (e endurance) cells() []string {
	delay, inDelays, first := "-", "-", "-"
	if e.delay > 0 {
		delay = short(e.delay)
		inDelays = fmt.Sprintf("%.1f", float64(e.median)/float64(e.delay))
	}
	if len(e.elections) > 0 {
		first = short(slices.Min(e.elections))
	}
	return []string{
		short(e.lasted), delay, fmt.Sprint(e.grants), short(e.median), inDelays, short(e.longest),
		fmt.Sprint(len(e.elections)), first, fmt.Sprint(e.lost), short(e.again),
	}
}

func (b *bench) endure(ctx context.Context, f *fleet, s strain) (e endurance, err error) {
	index, err := f.awaitHealthy(ctx)
	if err != nil {
		return e, err
	}
	if _, err := askAll(ctx, f.procs, func(p *process) command {
		return command{Do: doHold, Load: &load{Callers: 1, Keys: 1, Prefix: p.name}}
	}); err != nil {
		return e, err
	}
	leader := f.procs[index]
	measured := f.procs
	if s.leaderOnly || s.failure != nil {
		measured = slices.Delete(slices.Clone(f.procs), index, index+1)
	}
	e.lasted = b.strainFor
	if s.leaderOnly {
		e.lasted = min(e.lasted, 8*time.Second)
	}
	var loads []answer
	var loaded errgroup.Group
	loaded.Go(func() (err error) {
		loads, err = askAll(ctx, measured, func(p *process) command {
			return command{Do: doPersist, Key: p.name, Load: &load{Measure: e.lasted}}
		})
		return err
	})
	// A busy process would read that command late. The calls below report the end of ctx.
	_ = sleep(ctx, persistPause/2)
	began, delay, strainErr := s.applyTo(ctx, f, leader, e.lasted)
	ended := time.Now()
	_, err = askAll(ctx, measured, func(p *process) command { return command{Do: doPair, Key: "after-" + p.name} })
	e.delay = delay
	e.again = time.Since(ended)
	if err := errors.Join(strainErr, err, loaded.Wait()); err != nil {
		return e, err
	}
	holders, err := askAll(ctx, measured, func(*process) command { return command{Do: doLost} })
	if err != nil {
		return e, err
	}
	for i, a := range loads {
		e.grants += int(a.Grants)
		e.lost += holders[i].Lost
		e.median = max(e.median, a.Waits.Median)
		e.longest = max(e.longest, a.Waits.Longest)
	}
	e.elections, err = f.electionsSince(began)
	return e, err
}

// applyTo strains f for so long. It returns the time of the leader's failure, or else the start,
// and the greatest scheduling delay.
func (s strain) applyTo(ctx context.Context, f *fleet, leader *process, lasts time.Duration) (began time.Time, delay time.Duration, err error) {
	began = time.Now()
	var strained errgroup.Group
	delays := make([]time.Duration, len(f.procs))
	for i, p := range f.procs {
		strained.Go(func() (err error) {
			switch {
			case p == leader && s.failure != nil:
				// The random part spreads the failures over the time between two renewals.
				alive, end := context.WithTimeout(ctx, lasts/4+rand.N(lasts/8))
				defer end()
				if _, err := s.apply(alive, p, lasts); alive.Err() == nil {
					return err
				}
				began = time.Now()
				return s.failure(p)
			case p == leader || !s.leaderOnly:
				delays[i], err = s.apply(ctx, p, lasts)
			}
			return err
		})
	}
	err = strained.Wait()
	return began, slices.Max(delays), err
}

// askAll gives each member a command at the same time.
func askAll(ctx context.Context, procs []*process, of func(*process) command) ([]answer, error) {
	var calls sync.WaitGroup
	answers, errs := make([]answer, len(procs)), make([]error, len(procs))
	for i, p := range procs {
		calls.Go(func() { answers[i], errs[i] = p.call(ctx, of(p)) })
	}
	calls.Wait()
	return answers, errors.Join(errs...)
}

// apply strains p for so long. It returns the scheduling delay, if goroutines compute.
func (s strain) apply(ctx context.Context, p *process, lasts time.Duration) (time.Duration, error) {
	if s.goroutines > 0 {
		a, err := p.call(ctx, command{Do: doSpin, Load: &load{Callers: s.goroutines, Measure: lasts}})
		return a.Delay, err
	}
	end := time.Now().Add(lasts)
	var err error
	if s.run > 0 {
		err = sleep(ctx, rand.N(s.run+s.stop)) // the periods of the processes begin at different times
	}
	for err == nil && time.Now().Before(end) {
		err = errors.Join(p.child.Pause(), sleep(ctx, s.stop), p.child.Resume(), sleep(ctx, s.run))
		if s.run == 0 {
			break
		}
	}
	return 0, err
}

// electionsSince returns how long after began each later leader has logged its election.
func (f *fleet) electionsSince(began time.Time) (after []time.Duration, err error) {
	for _, p := range f.procs {
		log, err := os.ReadFile(filepath.Join(f.folder, p.name+".log"))
		if err != nil {
			return nil, err
		}
		for line := range strings.Lines(string(log)) {
			stamp, _, ok := strings.Cut(strings.TrimPrefix(line, "time="), ` level=INFO msg="became leader"`)
			if at, err := time.Parse(time.RFC3339, stamp); ok && err == nil && at.After(began) {
				after = append(after, at.Sub(began))
			}
		}
	}
	return after, nil
}

const persistPause = 100 * time.Millisecond

// persist locks and unlocks key ten times a second for so long, whatever fails. It returns the
// number of grants and the waits for them.
func (m *member) persist(ctx context.Context, key string, lasts time.Duration) (uint64, *waits) {
	var grants uint64
	var took []time.Duration
	ctx, cancel := context.WithTimeout(ctx, lasts)
	defer cancel()
	for sleep(ctx, persistPause) == nil {
		began := time.Now()
		lock, err := m.cluster.Lock(ctx, key)
		took = append(took, time.Since(began))
		if err == nil {
			grants++
			_ = lock.Unlock(ctx) // a lost session is counted by the lock that the member holds
		}
	}
	if len(took) == 0 {
		return 0, &waits{}
	}
	slices.Sort(took)
	return grants, &waits{Median: took[len(took)/2], Longest: took[len(took)-1]}
}
