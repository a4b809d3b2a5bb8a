package dashboard_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
	"github.com/godistlock/distlock/internal/harness/webtest"
)

// Metrics are labelled with the names of jobs, which the alerts need.
func TestOpenEndpointsShowNoKeysOrJobErrors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := distlocktest.New(t, 3, func(_ int, cfg *distlock.Config) { cfg.OpenDashboard = false })
		m := c.Member(c.Leader())
		go m.RunCron(t.Context(), "job-name", distlock.Every(time.Second), func(context.Context, time.Time) error { return errors.New("customer-1") })
		if _, err := m.Lock(t.Context(), "customer-2"); err != nil {
			t.Fatal(err)
		}
		requests(10, time.Second, func(i int) { c.Member(i%3).Lock(t.Context(), "customer-2", distlock.Wait(5*time.Second)) })
		check := func(isOutage bool) {
			for path, status := range map[string]int{
				"metrics": 200, "status": 200, "livez": 200, "readyz": 200, "startupz": 200,
				"": 403, "overview": 403, "keys": 403, "jobs?last_known=1": 403, "nowhere": 404,
			} {
				w := webtest.Send(m.Handler(), "GET /"+path)
				leaks := strings.Contains(w.Body.String(), "customer-") || path != "metrics" && strings.Contains(w.Body.String(), "job-name")
				if isOutage && path == "readyz" {
					status = 503
				}
				if leaks || w.Code != status {
					t.Errorf("GET /%s = %d %s, want %d without keys or jobs", path, w.Code, w.Body, status)
				}
			}
		}
		check(false)
		leader := c.Leader()
		c.Pause((leader + 1) % 3)
		c.Pause((leader + 2) % 3)
		time.Sleep(time.Minute)
		check(true)
	})
}
