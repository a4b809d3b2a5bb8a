//go:build long

package main

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/dashboard/diagnose"
)

func TestLongCommandsOperateACluster(t *testing.T) {
	cluster, err := distlock.Join(distlock.Config{Name: "shop-1", Bind: "127.0.0.1:0", Expect: 1, OpenDashboard: true, Operator: func(r *http.Request) (string, error) {
		if name, _, ok := r.BasicAuth(); ok {
			return name, nil
		}
		return "", errors.New("log in")
	}})
	if err != nil {
		t.Fatal(err)
	}
	var jobs sync.WaitGroup
	defer jobs.Wait()
	defer cluster.Close()
	server := httptest.NewServer(cluster.Handler())
	defer server.Close()
	check := func(args string, code int, want string) string {
		t.Helper()
		out, err := try(args, server.Listener.Addr().String())
		if exitCode(err) != code || !strings.Contains(strings.Join(strings.Fields(out), " "), want) {
			t.Fatalf("%s: exit code %d, %v\n%s\nwant %d and %q", args, exitCode(err), err, out, code, want)
		}
		return out
	}
	events := make(chan string, 16)
	await := func(want string) {
		t.Helper()
		select {
		case got := <-events:
			if got != want {
				t.Fatalf("got %q, want %q", got, want)
			}
		case <-time.After(time.Minute):
			t.Fatalf("waited in vain for %q", want)
		}
	}
	awaitJobs := func(want func(diagnose.JobPage) bool) {
		t.Helper()
		for began := time.Now(); ; time.Sleep(50 * time.Millisecond) {
			var page diagnose.JobPage
			if err := json.Unmarshal([]byte(check("jobs HOST --json", 0, "")), &page); err == nil && want(page) {
				return
			} else if err != nil || time.Since(began) > time.Minute {
				t.Fatalf("the jobs are %+v, %v", page, err)
			}
		}
	}
	check("members HOST", 0, "shop-1 "+cluster.Status().Addr+" leader alive")
	check("jobs HOST --json", 0, `"jobs":[]`)
	jobs.Go(func() {
		cluster.RunSingleton(t.Context(), "a&b\xff", func(ctx context.Context) error {
			events <- "started"
			<-ctx.Done()
			events <- "cancelled"
			return nil
		})
	})
	jobs.Go(func() {
		cluster.RunCron(t.Context(), "report", distlock.Every(365*24*time.Hour), func(context.Context, time.Time) error {
			events <- "reported"
			return errors.New("out of paper")
		})
	})
	await("started")
	awaitJobs(func(p diagnose.JobPage) bool { return len(p.Jobs) == 2 })
	const singleton = `"a&b\xff"`
	check("jobs HOST", 0, singleton+" singleton")
	check("trigger HOST report", exitForbidden, "")
	check("trigger anna@HOST missing", exitFailure, "")
	check("trigger anna@HOST "+singleton, exitFailure, "")
	check("trigger anna@HOST report", 0, "Triggered.")
	await("reported")
	awaitJobs(func(p diagnose.JobPage) bool { return p.Jobs[1].Last.Error != "" })
	check("jobs HOST", 0, "out of paper")
	check("top HOST", 0, "Locks are granted")
	check("pause anna@HOST "+singleton+" --json", 0, `"done":true`)
	await("cancelled")
	awaitJobs(func(p diagnose.JobPage) bool { return p.Jobs[0].Paused })
	check("resume anna@HOST "+singleton, 0, "Resumed.")
	await("started")
}
