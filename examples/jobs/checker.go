package main

import (
	"fmt"
	"time"
)

// checker rebuilds the state of the jobs from events. It never asks the library.
type checker struct {
	up   map[string]bool // the processes that are ready and have not exited
	runs map[string]run  // the latest run of the singleton and of each shard, by key

	lastTick       event
	ticks, missed  int
	moves          int           // starts of shards that have run before
	longestHandoff time.Duration // from a return of the singleton to its next start
}

// run is one call of a job.
type run struct {
	process  string // empty after the run has ended
	fence    uint64
	returned time.Time // zero while the job runs, and after a kill
}

func newChecker() *checker { return &checker{up: map[string]bool{}, runs: map[string]run{}} }

// apply records e. It returns an error if e breaks a promise of the library.
func (c *checker) apply(e event) error {
	switch e.Kind {
	case ready:
		c.up[e.Process] = true
		return nil
	case started:
		return c.start(e)
	case stopped:
		return c.stop(e)
	case ticked:
		return c.tick(e)
	case left, killed:
		return c.exit(e)
	}
	return fmt.Errorf("process %s %s: %q", e.Process, e.Kind, e.Error)
}

func (c *checker) start(e event) error {
	last, ranBefore := c.runs[e.Key]
	switch {
	case last.process != "":
		return fmt.Errorf("%s runs in %s and in %s at the same time", e.Key, last.process, e.Process)
	case e.Fence <= last.fence:
		return fmt.Errorf("%s started in %s with fence %d after fence %d", e.Key, e.Process, e.Fence, last.fence)
	case e.Key == singletonKey && !last.returned.IsZero():
		c.longestHandoff = max(c.longestHandoff, e.At.Sub(last.returned))
	case e.Key != singletonKey && ranBefore:
		c.moves++
	}
	c.runs[e.Key] = run{process: e.Process, fence: e.Fence}
	return nil
}

func (c *checker) stop(e event) error {
	r := c.runs[e.Key]
	if r.process != e.Process {
		return fmt.Errorf("%s stopped in %s, where it did not run", e.Key, e.Process)
	}
	c.runs[e.Key] = run{fence: r.fence, returned: e.At}
	return nil
}

// tick only counts missed ticks. RunCron may skip ticks while a dead process holds the key.
func (c *checker) tick(e event) error {
	last := c.lastTick
	name := e.Tick.Format(time.RFC3339Nano)
	switch {
	case !e.Tick.Truncate(cronPeriod).Equal(e.Tick):
		return fmt.Errorf("tick %s is not in the schedule", name)
	case e.Tick.Equal(last.Tick):
		return fmt.Errorf("tick %s ran twice, in %s and in %s", name, last.Process, e.Process)
	case e.Tick.Before(last.Tick):
		return fmt.Errorf("tick %s ran after a later tick", name)
	case c.ticks > 0:
		c.missed += int(e.Tick.Sub(last.Tick)/cronPeriod) - 1
	}
	c.lastTick = e
	c.ticks++
	return nil
}

func (c *checker) exit(e event) error {
	delete(c.up, e.Process)
	for key, r := range c.runs {
		if r.process != e.Process {
			continue
		}
		if e.Kind == left {
			return fmt.Errorf("%s left before %s had returned", e.Process, key)
		}
		c.runs[key] = run{fence: r.fence}
	}
	return nil
}

// singleton returns the process that runs the singleton, or "".
func (c *checker) singleton() string { return c.runs[singletonKey].process }

// settled reports whether n processes are up, run the singleton, and have equal shares of all
// shards. n must divide shardCount.
func (c *checker) settled(n int) bool {
	shares := map[string]int{}
	for shard := range shardCount {
		shares[c.runs[shardKey(shard)].process]++
	}
	for process := range c.up {
		if shares[process]*n != shardCount {
			return false
		}
	}
	return len(c.up) == n && c.up[c.singleton()]
}
