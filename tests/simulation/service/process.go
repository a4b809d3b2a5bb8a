package service

import (
	"context"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// leaveTimeout is what examples/service passes to LeaveWhenDone.
const leaveTimeout = 25 * time.Second

// A Program starts a process's work, and returns without waiting for it. It is called right after
// distlock.Start, so its first calls wait for the cluster.
type Program func(*Process)

// Process is one run of a Program.
type Process struct {
	Member  *world.Member
	Cluster *distlock.Cluster
	Run     int // numbers the fleet's processes, from 1

	ctx            context.Context
	signal         context.CancelFunc // cancels ctx, as SIGTERM does
	requests, jobs sync.WaitGroup
	killedAt       atomic.Pointer[time.Time]
}

// Name returns the name of the process in the cluster.
func (p *Process) Name() string { return p.Member.Config.Name }

// KilledAt returns when the process was killed, or nil.
func (p *Process) KilledAt() *time.Time { return p.killedAt.Load() }

// Serve runs work in a goroutine. A graceful shutdown cancels its context, and waits for it before
// the process leaves the cluster.
func (p *Process) Serve(work func(context.Context)) { p.requests.Go(func() { work(p.ctx) }) }

// RunJob calls run, which wraps a call such as RunCron, in a goroutine. It fails the test if run
// returns early or with an error, because examples/service would then exit.
func (p *Process) RunJob(run func(context.Context) error) {
	p.jobs.Go(func() {
		if err := run(p.ctx); p.KilledAt() == nil && (err != nil || p.ctx.Err() == nil) {
			p.Member.World.Errorf("%s: a job's call has returned %v", p.Name(), err)
		}
	})
}

// shutDown stops the process gracefully, as examples/service does.
func (p *Process) shutDown() {
	p.signal()
	drain := func(context.Context) error { p.requests.Wait(); return nil }
	if err := p.Cluster.LeaveWhenDone(p.ctx, leaveTimeout, drain); err != nil {
		p.Member.World.Errorf("%s: LeaveWhenDone() = %v", p.Name(), err)
	}
	p.jobs.Wait()
	p.Member.SetCluster(nil)
}

// kill stops the process as SIGKILL does. Its goroutines may outlast the call, but they can't reach
// anything.
func (p *Process) kill() {
	p.killedAt.Store(new(time.Now()))
	p.Member.Crash()
	p.signal()
}

// passes reports whether the probe with the given path succeeds.
func (p *Process) passes(path string) bool {
	answer := httptest.NewRecorder()
	p.Cluster.Handler().ServeHTTP(answer, httptest.NewRequest(http.MethodGet, path, nil))
	return answer.Code == http.StatusOK
}
