package jobs_test

import (
	"context"
	"io"
	"slices"
	"testing"
	"time"

	"github.com/godistlock/distlock"
)

func TestHealthyRunResetsTheRestartBackoff(t *testing.T) {
	for _, c := range []struct {
		kind      distlock.JobKind
		processes int
		lasts     map[int]time.Duration // by the number of the run; the others fail immediately
		want      []float64
	}{
		{distlock.JobSingleton, 1, map[int]time.Duration{8: 59 * time.Second, 9: time.Minute}, []float64{1, 2, 4, 8, 16, 32, 60, 60, 60, 1, 2}},
		{distlock.JobShards, 1, map[int]time.Duration{3: time.Minute}, []float64{1, 2, 4, 1, 2}},
		{distlock.JobSingleton, 2, map[int]time.Duration{6: time.Minute}, []float64{1, 1, 2, 2, 4, 4, 1, 2}},
	} {
		withFleet(t, c.processes, func(f *fleet) {
			runs := make(chan chan error)
			for i := range f.size {
				go kind{name: c.kind}.run(f.t.Context(), f.Member(i), func(ctx context.Context) error {
					result := make(chan error)
					runs <- result
					select {
					case err := <-result:
						return err
					case <-ctx.Done():
						return nil
					}
				})
			}
			var got []float64
			result := <-runs
			for i := range c.want {
				time.Sleep(c.lasts[i])
				result <- []error{io.EOF, nil}[i%2]
				returned := time.Now()
				result = <-runs
				got = append(got, time.Since(returned).Round(time.Second).Seconds())
			}
			if !slices.Equal(got, c.want) {
				f.t.Errorf("%s in %d processes: got backoffs of %v s, want %v", c.kind, c.processes, got, c.want)
			}
			f.wantWarning("job returned early, restarting", "error=EOF pause=4s")
		})
	}
}
