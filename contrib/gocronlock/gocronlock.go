// Package gocronlock runs each job of github.com/go-co-op/gocron/v2 in only one of several
// processes.
//
// With an Elector, one process runs all jobs. With NewLocker, the processes compete for each job.
// A program that does not need gocron can call distlock.Cluster.RunCron instead.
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
	// maxRunDelay is how long the goroutine that calls Run may need to start on a busy machine.
	maxRunDelay = time.Second
	// electionPoll delays the first run of a job by little, and each poll costs a commit.
	electionPoll = 50 * time.Millisecond

	maxSessionTTL = time.Minute // the bound of Config.SessionTTL
	// maxElection outlasts the grace period of a new cluster, which answers reads but grants no key.
	// That takes one SessionTTL, and begins again with each new leader.
	maxElection = 10 * maxSessionTTL
)

// Elector lets the schedulers of one process run their jobs. If that process leaves or crashes,
// another one takes over. Pass it to gocron.WithDistributedElector. Call the scheduler's Shutdown
// before Cluster.Leave, because running jobs are not cancelled.
//
// An Elector does not record the runs. So a tick is missed if it is due between a crash of the
// leader and the next election, and a process that starts during a takeover can repeat its first
// tick. If that matters, use NewLocker.
type Elector struct {
	cluster *distlock.Cluster
	key     string
	term    atomic.Pointer[context.Context] // ends with the latest leadership; nil before the first
	running atomic.Bool                     // Run has been called
	elected atomic.Bool                     // another process has been the leader
	waited  *sync.Map                       // has each jobID that has waited for the first leader
}

// NewElector returns an Elector. Processes that call Run with the same key elect a leader.
func NewElector(c *distlock.Cluster, key string) *Elector {
	return &Elector{cluster: c, key: key, waited: new(sync.Map)}
}

// Run takes part in the election. It blocks and returns like Cluster.RunSingleton.
func (e *Elector) Run(ctx context.Context) error {
	e.running.Store(true)
	return e.cluster.RunSingleton(ctx, e.key, func(ctx context.Context) error {
		e.term.Store(&ctx)
		<-ctx.Done()
		return nil
	})
}

// IsLeader returns nil if this process is the leader, and an error if not. Until this process has
// seen the first leader, the first call for each job waits for it. Otherwise a run that is due at
// the start would be left out in every process. Later calls do not block.
func (e *Elector) IsLeader(ctx context.Context) error {
	if e.term.Load() == nil && !e.elected.Load() {
		if _, waited := e.waited.LoadOrStore(jobOf(ctx), true); !waited {
			e.awaitElection(ctx)
		}
	}
	term := e.term.Load()
	// After a pause of the process, the lock reports its loss before the context does.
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

// jobID tells the jobs of one process apart. gocron passes each job's own context.
type jobID <-chan struct{}

func jobOf(ctx context.Context) jobID { return ctx.Done() }
