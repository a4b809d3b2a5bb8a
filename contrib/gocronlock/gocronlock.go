// Package gocronlock coordinates github.com/go-co-op/gocron/v2 schedulers so that each job runs in
// only one process.
//
// Use an Elector to run all jobs in a single process, or NewLocker to have processes compete for
// each job. If you don't need gocron, use distlock.Cluster.RunCron instead.
package gocronlock

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/godistlock/distlock"
)

var errNotLeader = errors.New("gocronlock: this process is not the leader")

const (
	// maxRunDelay is how long we allow for the goroutine that calls Run to start on a busy machine.
	maxRunDelay = time.Second
	// electionPoll trades the delay of a job's first run against load, since each poll costs a commit.
	electionPoll = 50 * time.Millisecond

	maxSessionTTL = time.Minute // the maximum Config.SessionTTL
	// maxElection must outlast a new cluster's grace period, during which it serves reads but grants
	// no locks. The grace period lasts one SessionTTL and restarts with each new leader.
	maxElection = 10 * maxSessionTTL
)

// Elector elects one process to run all scheduled jobs, and fails over to another if that process
// leaves or crashes. Pass it to gocron.WithDistributedElector. Running jobs are not cancelled, so
// call the scheduler's Shutdown before Cluster.Leave.
//
// An Elector keeps no run history. A tick that falls between a leader crash and the next election
// is missed, and a process that starts during a takeover may repeat its first tick. Use NewLocker
// if that matters.
//
// gocron doesn't tell an Elector when a job finishes, so the Elector can't keep runs apart. A job
// that is running when its process loses leadership can overlap with the new leader's runs, even
// with gocron.WithSingletonMode. Use NewLocker for jobs that must not overlap.
type Elector struct {
	cluster *distlock.Cluster
	key     string
	term    atomic.Pointer[context.Context] // the latest leadership's context; nil before the first
	running atomic.Bool                     // Run has been called
	elected atomic.Bool                     // we have seen another process as the leader
	waited  *sync.Map                       // the jobIDs that already waited for the first election
}

// NewElector returns an Elector. Processes that call Run with the same key elect a leader.
func NewElector(c *distlock.Cluster, key string) *Elector {
	return &Elector{cluster: c, key: key, waited: new(sync.Map)}
}

// Run campaigns for leadership. It blocks and returns in the same way as Cluster.RunSingleton.
func (e *Elector) Run(ctx context.Context) error {
	e.running.Store(true)
	return e.cluster.RunSingleton(ctx, e.key, func(ctx context.Context) error {
		e.term.Store(&ctx)
		<-ctx.Done()
		return nil
	})
}

// IsLeader returns nil if this process is the leader and an error otherwise. If this process has
// not seen a leader yet, each job's first call waits for the election, so that a run due at startup
// isn't skipped everywhere. Subsequent calls do not block.
func (e *Elector) IsLeader(ctx context.Context) error {
	if e.term.Load() == nil && !e.elected.Load() {
		if _, waited := e.waited.LoadOrStore(jobOf(ctx), true); !waited {
			e.awaitElection(ctx)
		}
	}
	term := e.term.Load()
	// Check the lock too: after a process pause, it reports its loss before the context does.
	if term == nil || (*term).Err() != nil || distlock.LockFrom(*term).Err() != nil {
		return errNotLeader
	}
	return nil
}

// awaitElection waits until this process or another one is the leader.
func (e *Elector) awaitElection(ctx context.Context) {
	for waited := time.Duration(0); waited < maxElection && e.term.Load() == nil; waited += electionPoll {
		if e.running.Load() {
			holders, err := e.cluster.Holders(ctx, e.key)
			if err != nil {
				return
			}
			if len(holders) > 0 && holders[0].Member != e.cluster.Status().Name {
				e.elected.Store(true)
				return
			}
		} else if waited >= maxRunDelay {
			return
		}
		select {
		case <-time.After(electionPoll):
		case <-ctx.Done():
			return
		}
	}
}

// jobID distinguishes a process's jobs. gocron gives each job its own context, so we use that
// context's Done channel.
type jobID <-chan struct{}

func jobOf(ctx context.Context) jobID { return ctx.Done() }
