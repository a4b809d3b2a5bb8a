package sqltest

import (
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/base"
)

// wantServerTime checks that Load reports the time, with and without a row. The servers run on this
// machine, so they share its clock.
func wantServerTime(t *testing.T, w distlock.Witness) {
	t.Helper()
	for range 2 {
		var shown time.Time
		ctx := base.WithTimeReport(t.Context(), func(at time.Time, _ time.Duration) { shown = at })
		earliest := time.Now().Add(-2 * time.Millisecond)
		_, version, err := w.Load(ctx, "g")
		wants(t, "Load", err, nil)
		if latest := time.Now().Add(time.Millisecond); shown.Before(earliest) || shown.After(latest) {
			t.Errorf("Load reports the time %v, want %v to %v", shown, earliest, latest)
		}
		swap(t, w, version)
	}
}

func TestWitnessReportsTheServersTime(t *testing.T) {
	eachWitness(t, func(t *testing.T, d database, dsn string) { wantServerTime(t, d.witness(t, dsn)) })
	t.Run("postgres in another time zone", func(t *testing.T) {
		wantServerTime(t, postgres.witness(t, server(t, "DISTLOCK_TEST_POSTGRES")+" timezone=UTC+9"))
	})
	t.Run("mariadb in another time zone", func(t *testing.T) {
		wantServerTime(t, mariadb.witness(t, sharedMySQL(t, "time_zone=%27-09%3A00%27")))
	})
}
