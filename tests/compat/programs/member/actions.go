package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"sync"
	"time"

	"github.com/godistlock/distlock"
)

type member struct {
	name     string
	cluster  *distlock.Cluster
	stopping context.Context // ends with SIGTERM
	loading  sync.WaitGroup  // the goroutines of the load
	held     sync.Map        // *distlock.Lock by Handle
	jobs     sync.Map        // each job's context.CancelFunc, by a channel that closes at its end
}

// ServeHTTP runs an action, and answers with its result as JSON. ErrHeld has the status 409, and
// ErrNotHeld 410.
func (m *member) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	result, err := m.do(context.WithoutCancel(r.Context()), r.PathValue("action"), r.URL.Query())
	switch {
	case errors.Is(err, distlock.ErrHeld):
		http.Error(w, err.Error(), http.StatusConflict)
	case errors.Is(err, distlock.ErrNotHeld):
		http.Error(w, err.Error(), http.StatusGone)
	case err != nil:
		http.Error(w, err.Error(), http.StatusInternalServerError)
	default:
		_ = json.NewEncoder(w).Encode(result) // the test notices a broken answer
	}
}

func (m *member) do(ctx context.Context, action string, q url.Values) (any, error) {
	if q.Has("timeout") {
		timeout, err := time.ParseDuration(q.Get("timeout"))
		if err != nil {
			return nil, err
		}
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, timeout)
		defer cancel()
	}
	handle := distlock.Handle(q.Get("handle"))
	switch action {
	case "lock", "trylock":
		options, err := parseOptions(q)
		switch {
		case err != nil:
			return nil, err
		case action == "trylock":
			return m.keep(m.cluster.TryLock(ctx, q.Get("key"), options...))
		case len(q["key"]) > 1:
			return m.keep(m.cluster.LockAll(ctx, q["key"], options...))
		}
		return m.keep(m.cluster.Lock(ctx, q.Get("key"), options...))
	case "adopt":
		return m.keep(m.cluster.Adopt(ctx, handle))
	case "release":
		return nil, m.cluster.Release(ctx, handle)
	case "extend":
		return m.call("Extend", ctx, handle, time.Millisecond)
	case "force":
		return nil, m.cluster.ForceUnlock(ctx, q.Get("key"))
	case "revoke":
		fence, err := strconv.ParseUint(q.Get("fence"), 10, 64)
		if err != nil {
			return nil, err
		}
		return m.call("Revoke", ctx, q.Get("key"), distlock.Fence(fence))
	case "inspect":
		return m.call("Inspect", ctx, q.Get("key"))
	case "unlock", "downgrade":
		lock, ok := m.held.Load(handle)
		switch {
		case !ok:
			return nil, fmt.Errorf("this process has no lock %s", handle)
		case action == "downgrade":
			return nil, lock.(*distlock.Lock).Downgrade(ctx)
		}
		return nil, lock.(*distlock.Lock).Unlock(ctx)
	case "locks":
		return m.cluster.Locks(ctx, q.Get("prefix"))
	case "status":
		return m.cluster.Status(), nil
	case "reform":
		return nil, m.cluster.Reform(ctx)
	case "waitready":
		return m.call("WaitReady", ctx)
	case "hold":
		return nil, m.hold(ctx, q.Get("key"), q.Get("history"))
	case "fill":
		return nil, m.fill(ctx)
	case "cron":
		return nil, m.cron(q.Get("history"))
	case "shards":
		return nil, m.runShards(q["key"])
	case "runjobs":
		return nil, m.runJobs(q.Get("prefix"))
	case "runtick":
		return nil, m.runTick(q.Get("key"), q.Get("tick"), q.Has("fails"))
	case "stopjobs":
		m.stopJobs()
		return nil, nil
	case "jobs":
		return m.call("Jobs", ctx)
	case "pause":
		return m.call("PauseJob", ctx, q.Get("key"))
	case "resume":
		return m.call("ResumeJob", ctx, q.Get("key"))
	case "load":
		return nil, m.load(ctx, q.Get("history"))
	}
	return nil, fmt.Errorf("unknown action %q", action)
}

type grant struct {
	Fence  distlock.Fence
	Handle distlock.Handle
}

func (m *member) keep(lock *distlock.Lock, err error) (grant, error) {
	if err != nil {
		return grant{}, err
	}
	m.held.Store(lock.Handle(), lock)
	return grant{lock.Fence(), lock.Handle()}, nil
}

func parseOptions(q url.Values) (options []distlock.LockOption, err error) {
	for name := range q {
		text := q.Get(name)
		number, numberErr := strconv.Atoi(text)
		duration, durationErr := time.ParseDuration(text)
		switch name {
		case "key", "timeout":
		case "shared":
			options = append(options, distlock.Shared())
		case "value":
			options = append(options, distlock.Value([]byte(text)))
		case "limit":
			options, err = append(options, distlock.Limit(number)), numberErr
		case "weight":
			options, err = append(options, distlock.Weight(number)), numberErr
		case "detached":
			options, err = append(options, distlock.Detached(duration)), durationErr
		case "cooldown":
			options, err = append(options, distlock.Cooldown(duration)), durationErr
		default:
			err = fmt.Errorf("unknown option %q", name)
		}
		if err != nil {
			return nil, err
		}
	}
	return options, nil
}
