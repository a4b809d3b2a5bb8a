package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"reflect"
	"time"
)

// method returns a function that calls a method of the Cluster which not every release has. That
// function returns the method's first result, unless it is the error.
func (m *member) method(name string) (func(args ...any) (any, error), error) {
	method := reflect.ValueOf(m.cluster).MethodByName(name)
	if !method.IsValid() {
		return nil, fmt.Errorf("this release has no %s", name)
	}
	return func(args ...any) (result any, err error) {
		var values []reflect.Value
		for _, arg := range args {
			values = append(values, reflect.ValueOf(arg))
		}
		results := method.Call(values)
		if len(results) > 1 {
			result = results[0].Interface()
		}
		err, _ = results[len(results)-1].Interface().(error)
		return result, err
	}, nil
}

// call calls a method of the Cluster which not every release has.
func (m *member) call(name string, args ...any) (any, error) {
	method, err := m.method(name)
	if err != nil {
		return nil, err
	}
	return method(args...)
}

// runJob calls a method like RunCron in the background, until SIGTERM or stopJobs. args follow
// the context.
func (m *member) runJob(name string, args ...any) error {
	method, err := m.method(name)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(m.stopping)
	returned := make(chan struct{})
	m.loading.Go(func() {
		defer close(returned)
		_, _ = method(append([]any{ctx}, args...)...) // the test notices a job that does not run
	})
	m.jobs.Store(returned, cancel)
	return nil
}

// stopJobs ends the calls of runJob, and waits until they have returned.
func (m *member) stopJobs() {
	for returned, cancel := range m.jobs.Range {
		cancel.(context.CancelFunc)()
		<-returned.(chan struct{})
	}
}

// tenths is a schedule that is due ten times a second.
type tenths struct{}

func (tenths) Next(t time.Time) time.Time { return t.Truncate(time.Second / 10).Add(time.Second / 10) }

// cron runs a cron job, and appends each tick to the file history.
func (m *member) cron(history string) error {
	file, err := os.OpenFile(history, os.O_WRONLY|os.O_APPEND, 0) // open until the process ends
	if err != nil {
		return err
	}
	return m.runJob("RunCron", "report", tenths{}, func(_ context.Context, tick time.Time) error {
		_, err := fmt.Fprintln(file, m.name, tick.UnixMilli())
		return err
	})
}

// runJobs runs a cron job that succeeds and a singleton that fails.
func (m *member) runJobs(prefix string) error {
	return errors.Join(
		m.runJob("RunCron", prefix+"cron", tenths{}, func(context.Context, time.Time) error { return nil }),
		m.runJob("RunSingleton", prefix+"singleton", func(context.Context) error { return errors.New("out of paper") }),
	)
}

// retryAfter is distlock.RetryAfter, or nil if the release lacks it.
var retryAfter func(time.Duration, error) error

// centennial is a schedule that is due at first, and then a hundred years later.
type centennial struct{ first time.Time }

func (c centennial) Next(t time.Time) time.Time {
	if t.Before(c.first) {
		return c.first
	}
	return c.first.AddDate(100, 0, 0)
}

// runTick runs a cron job that is due at tick. If it fails, it asks for a retry, which is late
// enough for the test to stop the job first.
func (m *member) runTick(key, tick string, fails bool) error {
	first, err := time.Parse(time.RFC3339, tick)
	if err != nil {
		return err
	}
	return m.runJob("RunCron", key, centennial{first}, func(context.Context, time.Time) error {
		if fails {
			return retryAfter(3*time.Second, errors.New("out of ink"))
		}
		return nil
	})
}

// runShards runs a job with two shards for each key.
func (m *member) runShards(keys []string) error {
	idle := func(ctx context.Context, _ int) error {
		<-ctx.Done()
		return nil
	}
	for _, key := range keys {
		if err := m.runJob("RunShards", key, 2, idle); err != nil {
			return err
		}
	}
	return nil
}
