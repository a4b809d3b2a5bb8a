package jobs

import (
	"context"
	"io"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/session"
	"github.com/godistlock/distlock/internal/sim/virtualtime"
	"github.com/godistlock/distlock/internal/wire"
)

// stubLock is a Lock that is never lost.
type stubLock struct {
	Lock
	unlocks int
}

func (l *stubLock) Context(parent context.Context) context.Context { return parent }

func (l *stubLock) Done() <-chan struct{} { return nil }

func (l *stubLock) Unlock(ctx context.Context) error {
	if ctx.Err() == nil {
		l.unlocks++
	}
	return ctx.Err()
}

// stubRunner returns a Runner that gets every lock at once, and its log.
func stubRunner() (*Runner, *strings.Builder) {
	log := new(strings.Builder)
	return &Runner{
		Logger: slog.New(slog.NewTextHandler(log, nil)), Leaving: context.Background(),
		Now: time.Now, Reader: new(countingReader), Force: func(context.Context, string) error { return nil },
		Acquire:   func(context.Context, session.Request) (Lock, error) { return new(stubLock), nil },
		ClusterID: func() wire.UUID { return wire.UUID{} },
	}, log
}

func TestSingletonEndsJobContextBeforePause(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		r, _ := stubRunner()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		began := time.Now()
		err := r.Singleton(ctx, "k", session.Request{}, func(ctx context.Context) error {
			context.AfterFunc(ctx, cancel)
			return nil
		})
		if took := time.Since(began); err != nil || took != 0 {
			t.Errorf("Singleton returned %v after %s, want nil at once", err, took)
		}
	})
}

func TestSingletonWarnsAboutSlowStop(t *testing.T) {
	for seconds, want := range map[int]int{9: 0, 11: 1, 39: 1, 41: 2, 99: 2, 101: 3} {
		virtualtime.Test(t, func(t *testing.T) {
			r, log := stubRunner()
			ctx, cancel := context.WithTimeoutCause(t.Context(), time.Hour, io.EOF)
			defer cancel()
			err := r.Singleton(ctx, "k", session.Request{}, func(ctx context.Context) error {
				<-ctx.Done()
				time.Sleep(time.Duration(seconds) * time.Second)
				return ctx.Err()
			})
			time.Sleep(time.Hour)
			const line = `level=WARN msg="job still running after cancellation: the next process waits for it, or runs concurrently if the lock was lost; ` +
				`restart this process if the job hangs, and pass the job's context to every blocking call" key=k cause=EOF`
			if err != nil || strings.Count(log.String(), line) != want || strings.Count(log.String(), "\n") != want {
				t.Errorf("a stop of %d s returned %v; want %d warnings in the log:\n%s", seconds, err, want, log)
			}
		})
	}
}

func TestSingletonReleasesGrantAfterLeaveBegan(t *testing.T) {
	r, _ := stubRunner()
	leaving, leave := context.WithCancelCause(t.Context())
	defer leave(nil)
	l := new(stubLock)
	r.Leaving = leaving
	r.Acquire = func(_ context.Context, request session.Request) (Lock, error) {
		if request.Keys[0] != "k" {
			return new(stubLock), nil
		}
		leave(base.ErrLeaving)
		return l, nil
	}
	err := r.Singleton(t.Context(), "k", session.Request{}, func(context.Context) error {
		t.Error("the job was called")
		return nil
	})
	if err != nil || l.unlocks != 1 {
		t.Errorf("Singleton returned %v after %d unlocks, want nil after 1", err, l.unlocks)
	}
}
