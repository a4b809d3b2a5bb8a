package jobs

import (
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/sim/virtualtime"
)

// NotBefore may come from another process's wall clock. However far ahead that clock was, the job's
// new holder must not wait longer than the backoff itself.
func TestHolderWaitsNoLongerThanTheCrashBackoff(t *testing.T) {
	const deaths, fullBackoff = 3, 16 * time.Second
	for _, c := range []struct {
		name      string
		notBefore time.Time
		want      time.Duration
	}{
		{"expired", midnight.Add(-time.Second), 0},
		{"partly elapsed", midnight.Add(5 * time.Second), 5 * time.Second},
		{"written by a fast clock", midnight.AddDate(1, 0, 0), fullBackoff},
	} {
		t.Run(c.name, func(t *testing.T) {
			virtualtime.Test(t, func(t *testing.T) {
				began := time.Now()
				u := unitAt(func() time.Time { return midnight.Add(time.Since(began)) })
				u.state = state{Deaths: deaths, NotBefore: c.notBefore}
				u.saved, u.savedAt = u.state, midnight // the previous holder stored this state

				err := u.awaitCrashBackoff(t.Context())
				if took := time.Since(began); err != nil || took != c.want {
					t.Errorf("awaitCrashBackoff() = %v after %v, want nil after %v", err, took, c.want)
				}
			})
		})
	}
}
