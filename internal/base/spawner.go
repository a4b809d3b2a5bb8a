package base

import (
	"context"
	"sync"
	"time"
)

// Spawner starts all of a Cluster's goroutines and timer callbacks, and recovers their panics. An
// unrecovered panic would crash the whole application. Instead, the Cluster watches Panicked and
// shuts down.
//
// A goroutine that panics delivers no result. It must therefore wake its waiters in a deferred
// call, and they must not mistake the missing result for success.
//
// A nil Spawner recovers nothing, so a panic fails a unit test as usual.
type Spawner struct {
	once     sync.Once
	err      error // written before panicked is closed
	panicked chan struct{}
}

// NewSpawner returns a Spawner that has caught no panic.
func NewSpawner() *Spawner { return &Spawner{panicked: make(chan struct{})} }

// WaitGroup tracks the goroutines started by Spawner.GoIn. Unlike a sync.WaitGroup, it has no Go
// method that would bypass the Spawner.
type WaitGroup struct{ wg sync.WaitGroup }

// Wait blocks until all goroutines in the group have exited and their panics are recorded.
func (g *WaitGroup) Wait() { g.wg.Wait() }

// Go runs f on a new goroutine.
func (s *Spawner) Go(f func()) { go s.Run(f) }

// GoIn runs f on a new goroutine that belongs to group.
func (s *Spawner) GoIn(group *WaitGroup, f func()) {
	group.wg.Add(1)
	go func() {
		defer group.wg.Done()
		defer s.Catch(nil)
		f()
	}()
}

// GoForApplication is like GoIn, for a goroutine that runs application code such as a job. f must
// call the application's code through the wrapper function that it is given. A panic inside the
// wrapper isn't recovered, because the application expects its own panics to crash the program, as
// they would on any goroutine it started itself.
func (s *Spawner) GoForApplication(group *WaitGroup, f func(own func(work func()))) {
	group.wg.Add(1)
	go func() {
		defer group.wg.Done()
		working := false
		defer func() {
			if s != nil && !working {
				s.record(recover(), nil)
			}
		}()
		f(func(work func()) {
			working = true
			work()
			working = false
		})
	}()
}

// AfterFunc is like time.AfterFunc, but recovers a panic in f.
func (s *Spawner) AfterFunc(d time.Duration, f func()) *time.Timer {
	return time.AfterFunc(d, func() { s.Run(f) })
}

// AfterDone is like context.AfterFunc, but recovers a panic in f.
func (s *Spawner) AfterDone(ctx context.Context, f func()) (stop func() bool) {
	return context.AfterFunc(ctx, func() { s.Run(f) })
}

// Run calls f on the current goroutine, and returns even if f panics.
func (s *Spawner) Run(f func()) {
	defer s.Catch(nil)
	f()
}

// Catch recovers a panic in the function that defers it, and stores the error in *err unless err is
// nil. It must be deferred directly. Callbacks invoked by Raft or memberlist need it, because those
// libraries start their own goroutines.
func (s *Spawner) Catch(err *error) {
	if s != nil {
		s.record(recover(), err)
	}
}

// record converts value, the result of recover, to an error and stores it in *result unless result
// is nil. The Spawner itself only keeps the first panic.
func (s *Spawner) record(value any, result *error) {
	if value == nil {
		return
	}
	err := PanicError(value)
	s.once.Do(func() {
		s.err = err
		close(s.panicked)
	})
	if result != nil {
		*result = err
	}
}

// Panicked returns a channel that is closed at the first panic.
func (s *Spawner) Panicked() <-chan struct{} {
	if s == nil {
		return nil
	}
	return s.panicked
}

// Err returns the first panic, or nil. The error matches ErrPanic.
func (s *Spawner) Err() error {
	select {
	case <-s.Panicked():
		return s.err
	default:
		return nil
	}
}
