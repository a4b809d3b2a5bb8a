package main

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
	"github.com/godistlock/distlock/internal/dashboard"
)

// mountIncidents serves the scenes about lock calls. Each runs in virtual time.
func mountIncidents(t *testing.T, mux *http.ServeMux) {
	for scene, play := range map[string]func(*scenes, *distlocktest.Cluster){
		"hot-key": (*scenes).hotKey, "slow-leader": (*scenes).slowLeader, "leaks": (*scenes).leaks, "election": (*scenes).election,
	} {
		synctest.Test(t, func(t *testing.T) {
			s := &scenes{t: t}
			t.Cleanup(s.callers.Wait)
			c := distlocktest.New(t, 3, func(i int, cfg *distlock.Config) { cfg.Group, cfg.Name = "shop", name(i+1) })
			play(s, c)
			pass(10 * time.Second)
			record(mux, scene, c.Member(1))
		})
	}
}

// record serves a scene that repeats the present overview of c.
func record(mux *http.ServeMux, scene string, c *distlock.Cluster) {
	answer := httptest.NewRecorder()
	c.Handler().ServeHTTP(answer, httptest.NewRequest(http.MethodGet, "/overview", nil))
	mux.Handle("/"+scene+"/", new(dashboard.Handler))
	mux.HandleFunc("/"+scene+"/overview", func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(answer.Body.Bytes()) })
}

func work(d time.Duration) func(context.Context, distlock.Fence) error {
	return func(ctx context.Context, _ distlock.Fence) error {
		ctx, cancel := context.WithTimeout(ctx, d)
		defer cancel()
		return untilCancelled(ctx)
	}
}

func (s *scenes) hotKey(c *distlocktest.Cluster) {
	for i := range 200 {
		s.callers.Go(func() {
			_ = c.Member(i%3).Do(s.t.Context(), "sku-42", work(200*time.Millisecond), distlock.Wait(time.Second))
		})
		pass(50 * time.Millisecond)
	}
}

func (s *scenes) slowLeader(c *distlocktest.Cluster) {
	leader := c.Leader()
	sell := func() { _ = c.Member((leader+1)%3).Do(s.t.Context(), "sku-42", work(0)) }
	for range 30 {
		sell()
	}
	pass(70 * time.Second)
	for range 15 {
		c.Pause(leader)
		time.AfterFunc(200*time.Millisecond, func() { c.Resume(leader) })
		sell()
	}
}

func (s *scenes) leaks(c *distlocktest.Cluster) {
	for i := range 41 {
		_, _ = c.Member(i%3).Lock(s.t.Context(), fmt.Sprint("sku-", i+1), distlock.Caller())
	}
	for i := range 600 {
		_, _ = c.Member(i%3).TryLock(s.t.Context(), "sku-1")
		pass(100 * time.Millisecond)
	}
}

func (s *scenes) election(c *distlocktest.Cluster) {
	for i := range 3 {
		s.callers.Go(func() {
			for s.t.Context().Err() == nil {
				_ = c.Member(i).Do(s.t.Context(), "controller", work(time.Hour), distlock.Wait(2*time.Second))
			}
		})
	}
	pass(time.Minute)
}
