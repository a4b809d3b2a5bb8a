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
)

// strain is one way in which the processes of a cluster lack processor time.
type strain struct {
	name       string
	goroutines int // that compute, for each processor
	leaderOnly bool
	run, stop  time.Duration // the period of a process that is throttled
}

var strains = []strain{
	{name: "all-50", goroutines: 50},
	{name: "all-100", goroutines: 100},
	{name: "all-200", goroutines: 200},
	{name: "leader-50", goroutines: 50, leaderOnly: true},
	{name: "leader-200", goroutines: 200, leaderOnly: true},
	{name: "stop-450ms", run: 50 * time.Millisecond, stop: 450 * time.Millisecond},
	{name: "stop-900ms", run: 100 * time.Millisecond, stop: 900 * time.Millisecond},
	{name: "leader-stopped", leaderOnly: true, stop: 3 * time.Second},
}

func strainNames() (names []string) {
	for _, s := range strains {
		names = append(names, s.name)
	}
	return names
}

// overload measures clusters in memory, with a secret, under each strain. Each member holds one
// lock, and takes others one after the other.
func (b *bench) overload(ctx context.Context) error {
	rows := [][]string{{"strain", "for", "grants", "longest Lock", "elections", "first after", "locks lost", "all grant again after"}}
	for _, s := range strains {
		if !slices.Contains(b.strains, s.name) {
			continue
		}
		f, err := b.startVariant(ctx, storeMemory, s.name, variant{secret: benchSecret})
		if err != nil {
			return err
		}
		row, err := b.endure(ctx, f, s)
		if err := errors.Join(err, f.end()); err != nil {
			return err
		}
		b.note("overload: %v", row)
		rows = append(rows, row)
	}
	writeTable(b.out, "Processes that lack processor time", rows)
	return nil
}

func (b *bench) endure(ctx context.Context, f *fleet, s strain) ([]string, error) {
	leader, err := f.awaitHealthy(ctx)
	if err != nil {
		return nil, err
	}
	if _, err := f.askAll(ctx, func(p *process) command {
		return command{Do: doHold, Load: &load{Callers: 1, Pairs: 1, Prefix: p.name}}
	}); err != nil {
		return nil, err
	}
	lasts := b.strainFor
	if s.leaderOnly {
		lasts = min(lasts, 8*time.Second)
	}
	var loaded, strained sync.WaitGroup
	var loads []answer
	errs := make([]error, members+2)
	defer loaded.Wait()
	loaded.Go(func() {
		loads, errs[members] = f.askAll(ctx, func(p *process) command { return command{Do: doPersist, Key: p.name, Load: &load{Measure: lasts}} })
	})
	if err := wait(ctx, persistPause/2); err != nil { // a busy process would read that command late
		return nil, err
	}
	began := time.Now()
	for i, p := range f.procs {
		if !s.leaderOnly || i == leader {
			strained.Go(func() { errs[i] = s.apply(ctx, p, lasts) })
		}
	}
	strained.Wait()
	ended := time.Now()
	_, errs[members+1] = f.askAll(ctx, func(p *process) command { return command{Do: doPair, Key: "after-" + p.name} })
	again := time.Since(ended)
	if loaded.Wait(); errors.Join(errs...) != nil {
		return nil, errors.Join(errs...)
	}
	holders, err := f.askAll(ctx, func(*process) command { return command{Do: doLost} })
	if err != nil {
		return nil, err
	}
	grants, longest, lost := 0, time.Duration(0), 0
	for i := range members {
		lost += holders[i].Lost
		if !s.leaderOnly || i != leader {
			grants, longest = grants+int(loads[i].Index), max(longest, loads[i].Took)
		}
	}
	elections, err := f.electionsSince(began)
	first := "-"
	if len(elections) > 0 {
		first = short(slices.Min(elections))
	}
	return []string{s.name, short(lasts), fmt.Sprint(grants), short(longest), fmt.Sprint(len(elections)), first, fmt.Sprint(lost), short(again)}, err
}

// askAll gives each member a command at the same time.
func (f *fleet) askAll(ctx context.Context, of func(*process) command) ([]answer, error) {
	var calls sync.WaitGroup
	answers, errs := make([]answer, len(f.procs)), make([]error, len(f.procs))
	for i, p := range f.procs {
		calls.Go(func() { answers[i], errs[i] = p.call(ctx, of(p)) })
	}
	calls.Wait()
	return answers, errors.Join(errs...)
}

// apply strains p for so long.
func (s strain) apply(ctx context.Context, p *process, lasts time.Duration) error {
	if s.goroutines > 0 {
		_, err := p.call(ctx, command{Do: doSpin, Load: &load{Callers: s.goroutines, Measure: lasts}})
		return err
	}
	end, err := time.Now().Add(lasts), error(nil)
	if s.run > 0 {
		err = wait(ctx, rand.N(s.run+s.stop)) // the periods of the processes begin at different times
	}
	for err == nil && time.Now().Before(end) {
		err = errors.Join(p.child.Pause(), wait(ctx, s.stop), p.child.Resume(), wait(ctx, s.run))
		if s.run == 0 {
			break
		}
	}
	return err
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
// number of grants and the longest wait for one.
func (m *member) persist(ctx context.Context, key string, lasts time.Duration) (grants uint64, longest time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, lasts)
	defer cancel()
	for wait(ctx, persistPause) == nil {
		began := time.Now()
		lock, err := m.cluster.Lock(ctx, key)
		longest = max(longest, time.Since(began))
		if err == nil {
			grants++
			_ = lock.Unlock(ctx) // a lost session is counted by the lock that the member holds
		}
	}
	return grants, longest
}
