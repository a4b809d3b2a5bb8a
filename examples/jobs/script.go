package main

import (
	"context"
	"fmt"
	"time"
)

// script changes the fleet step by step, and waits for the jobs to follow.
type script struct {
	fleet *fleet
	state *checker
	view  view
	began time.Time

	victim    string        // the killed process
	afterKill time.Duration // from the kill to the next start of the singleton
}

func (s *script) run(ctx context.Context) error {
	fmt.Printf("Processes a, b and c share a singleton, %d shards and a cron job every %v.\n", shardCount, cronPeriod)
	fmt.Println("Letters show which process is running each job; a dot means it isn't running.")
	for _, step := range []func(context.Context) error{s.startAll, s.killOne, s.restart, s.updateAll} {
		if err := step(ctx); err != nil {
			return err
		}
		before := s.state.ticks
		if err := s.await(ctx, "the next cron tick", func() bool { return s.state.ticks > before }); err != nil {
			return err
		}
	}
	return nil
}

func (s *script) startAll(ctx context.Context) error {
	s.view.heading("1. Start three processes")
	for _, name := range names {
		if err := s.fleet.start(name); err != nil {
			return err
		}
	}
	return s.settle(ctx, len(names))
}

func (s *script) killOne(ctx context.Context) error {
	s.victim = s.state.singleton()
	s.view.heading(fmt.Sprintf("2. Kill %s: its jobs move when its session expires (SessionTTL is %v)", s.victim, sessionTTL))
	return s.change(ctx, s.victim, len(names)-1, func(name string) error {
		at := time.Now()
		if err := s.fleet.kill(name); err != nil {
			return err
		}
		err := s.await(ctx, "the singleton to move", func() bool { return !s.state.up[name] && s.state.singleton() != "" })
		s.afterKill = time.Since(at)
		return err
	})
}

func (s *script) restart(ctx context.Context) error {
	s.view.heading(fmt.Sprintf("3. Restart %s: only its share of the shards moves", s.victim))
	return s.change(ctx, s.victim, len(names), s.fleet.start)
}

func (s *script) updateAll(ctx context.Context) error {
	s.view.heading("4. Rolling update: each process calls Leave, and its jobs move immediately")
	for _, name := range names {
		fmt.Printf("          -- %s leaves and restarts\n", name)
		if err := s.change(ctx, name, len(names)-1, s.fleet.leave); err != nil {
			return err
		}
		if err := s.change(ctx, name, len(names), s.fleet.start); err != nil {
			return err
		}
	}
	return nil
}

// change starts or stops the named process with action, and waits until n processes share the
// work. Only the share of that process may move.
func (s *script) change(ctx context.Context, name string, n int, action func(name string) error) error {
	before := s.state.moves
	if err := action(name); err != nil {
		return err
	}
	if err := s.settle(ctx, n); err != nil {
		return err
	}
	moved := s.state.moves - before
	share := shardCount / len(names)
	if moved != share {
		return fmt.Errorf("%d shards moved, but the share of %s is %d", moved, name, share)
	}
	return nil
}

func (s *script) settle(ctx context.Context, n int) error {
	goal := fmt.Sprintf("%d processes with the singleton and %d shards each", n, shardCount/n)
	return s.await(ctx, goal, func() bool { return s.state.settled(n) })
}

// await checks and shows events until reached returns true.
func (s *script) await(ctx context.Context, goal string, reached func() bool) error {
	show := func() { s.view.update(s.state, time.Since(s.began)) }
	defer show()
	for rows := time.Tick(rowPeriod); !reached(); {
		select {
		case e := <-s.fleet.events:
			if err := s.state.apply(e); err != nil {
				return err
			}
			if e.Kind == ticked {
				show()
			}
		case <-rows:
			show()
		case <-ctx.Done():
			return fmt.Errorf("still waiting for %s: %w", goal, ctx.Err())
		}
	}
	return nil
}
