package main

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
	"github.com/godistlock/distlock/internal/lifecycle"
	"github.com/godistlock/distlock/internal/node"
)

// takeoverTime is the longest that a takeover and its grace period take with the default timeouts.
const takeoverTime = 35 * time.Second

// newService returns a service whose only replica has a witness, so that a restart is a takeover.
func newService(t *testing.T) *distlocktest.Cluster {
	return distlocktest.New(t, 1, func(_ int, cfg *distlock.Config) { cfg.Witness = distlocktest.NewWitness() })
}

// acquireAsRun returns a task that has done all that run does before it starts its command.
func acquireAsRun(t *testing.T, c *distlocktest.Cluster, name string, o runOptions) *task {
	t.Helper()
	cfg := c.Config(name)
	cfg.Witness = nil // the CLI can't read it
	cluster, err := distlock.Start(cfg)
	if err != nil {
		t.Fatal(err)
	}
	sessions := lifecycle.Inspect(node.Reveal(new(distlock.Config)).Monitor(cluster)).Sessions
	run := &task{member: &member{cluster: cluster, sessions: sessions, joinTimeout: defaultJoinTimeout}}
	err = run.acquire(t.Context(), o)
	if err == nil && o.atLeast > 0 {
		err = run.keep(t.Context(), o.atLeast)
	}
	if err != nil {
		t.Fatal(err)
	}
	run.started = time.Now()
	return run
}

func TestRunKeepsItsKeyThroughATakeover(t *testing.T) {
	for name, test := range map[string]struct {
		options runOptions
		exits   bool // the command exits before the takeover, and otherwise loses its lock in it
	}{
		"a short --at-least": {runOptions{key: "k", atLeast: 50 * time.Second, killAfter: -1}, true},
		"a long --at-least":  {runOptions{key: "k", atLeast: 3 * time.Minute, killAfter: -1}, true},
		"--kill-after":       {runOptions{key: "k", killAfter: 40 * time.Second}, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newService(t)
				first := acquireAsRun(t, c, "first", test.options)
				if test.exits {
					first.release(t.Context())
					first.member.leave()
				}
				c.Start(0)
				second := acquireAsRun(t, c, "second", test.options)
				second.release(t.Context())

				least := max(test.options.atLeast, test.options.killAfter)
				if kept := second.started.Sub(first.started); kept < least || kept > least+takeoverTime {
					t.Errorf("the key was kept for %v, want %v to %v", kept, least, least+takeoverTime)
				}
			})
		})
	}
}
