package longlocks

import (
	"bytes"
	"errors"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"
	"uuid"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/formation/witness/record"
)

// Measure runs the sub-benchmarks for one kind of store. Each has a fixed length, so pass
// -benchtime=1x. It calls newStore for an empty store, and passes the result to [Start].
func Measure(b *testing.B, newStore func(*testing.B) func() distlock.Config) {
	b.Run("write", func(b *testing.B) { measureWrite(b, newStore(b)()) })
	b.Run("latency", func(b *testing.B) {
		s := Start(b, newStore(b))
		_, err := s.Acquire(200, time.Hour) // fills the record, so that further locks go into pages
		s.must(err)
		for _, load := range []struct {
			name     string
			calls    int
			interval time.Duration
		}{{"occasional", 100, 100 * time.Millisecond}, {"500 a second", 3000, 2 * time.Millisecond}} {
			b.Run(load.name+", ordinary", func(b *testing.B) { s.measureLatency(b, load.calls/2, load.interval) })
			b.Run(load.name+", long", func(b *testing.B) { s.measureLatency(b, load.calls, load.interval, distlock.Detached(time.Hour)) })
		}
	})
	b.Run("scattered", func(b *testing.B) { Start(b, newStore(b)).measureScattered(b) })
	b.Run("renewals", func(b *testing.B) { Start(b, newStore(b)).measureRenewals(b) })
	b.Run("capacity", func(b *testing.B) { Start(b, newStore(b)).measureCapacity(b) })
}

// report reports the median and the 99th percentile of times.
func report(b *testing.B, name string, times []time.Duration) {
	slices.Sort(times)
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(times[len(times)/2].Seconds()*1000, name+"-p50-ms")
	b.ReportMetric(times[len(times)*99/100].Seconds()*1000, name+"-p99-ms")
}

// measureWrite times a Swap of a sixteenth of the largest record, as of a page that takes new
// locks.
func measureWrite(b *testing.B, cfg distlock.Config) {
	var version string
	times := make([]time.Duration, 300)
	for i := range times {
		began := time.Now()
		next, swapped, err := cfg.Witness.Swap(b.Context(), cfg.Group, version, bytes.Repeat([]byte("x"), record.MaxRecord/16))
		if !swapped {
			b.Fatalf("Swap() = false, %v, want true", err)
		}
		version, times[i] = next, time.Since(began)
	}
	report(b, "write", times)
}

// measureLatency locks and unlocks new keys at a fixed rate, however long the earlier calls take.
func (s *Service) measureLatency(b *testing.B, calls int, interval time.Duration, opts ...distlock.LockOption) {
	locking, unlocking, errs := make([]time.Duration, calls), make([]time.Duration, calls), make([]error, calls)
	dials := s.dials.Load()
	took := pace(calls, interval, func(i int) {
		began := time.Now()
		lock, err := s.Members[i%processes].Lock(b.Context(), uuid.New().String(), opts...)
		if locking[i] = time.Since(began); err == nil {
			err = lock.Unlock(b.Context())
		}
		unlocking[i], errs[i] = time.Since(began)-locking[i], err
	})
	if err := errors.Join(errs...); err != nil {
		b.Fatal(err)
	}
	report(b, "lock", locking)
	report(b, "unlock", unlocking)
	b.ReportMetric(float64(s.dials.Load()-dials)/took.Seconds(), "dials/s")
}

// measureScattered replaces held locks in random order, 500 a second. Unlike locks that end
// immediately, these are spread over many pages, so that calls to the store overlap.
func (s *Service) measureScattered(b *testing.B) {
	const count = 1500
	locks, err := s.Acquire(count, time.Hour)
	s.must(err)
	rand.Shuffle(count, func(i, j int) { locks[i], locks[j] = locks[j], locks[i] })
	locking, unlocking, errs := make([]time.Duration, count), make([]time.Duration, count), make([]error, count)
	dials := s.dials.Load()
	took := pace(count, 2*time.Millisecond, func(i int) {
		began := time.Now()
		err := locks[i].Unlock(b.Context())
		if unlocking[i] = time.Since(began); err == nil {
			_, err = s.Members[i%processes].Lock(b.Context(), uuid.New().String(), distlock.Detached(time.Hour))
		}
		locking[i], errs[i] = time.Since(began)-unlocking[i], err
	})
	s.must(errors.Join(errs...))
	report(b, "lock", locking)
	report(b, "unlock", unlocking)
	b.ReportMetric(float64(s.dials.Load()-dials)/took.Seconds(), "dials/s")
}

// pace starts n calls of f, one per interval, and returns how long they have taken together.
func pace(n int, interval time.Duration, f func(i int)) time.Duration {
	began := time.Now()
	var calls sync.WaitGroup
	for i := range n {
		<-time.After(time.Until(began.Add(time.Duration(i) * interval)))
		calls.Go(func() { f(i) })
	}
	calls.Wait()
	return time.Since(began)
}

// measureRenewals counts what 2,000 five-minute locks write in a minute, after their first renewal.
// That includes the heartbeats.
func (s *Service) measureRenewals(b *testing.B) {
	const count, expiry, interval = 2000, 5 * time.Minute, 30 * time.Second
	locks, err := s.Acquire(count, expiry)
	s.must(err)
	s.must(s.each(count, func(i int, _ *distlock.Cluster) error { return locks[i].Extend(b.Context(), expiry) }))
	written, errs := s.written.Load(), make([]error, 2*count)
	took := pace(len(errs), interval/count, func(i int) { errs[i] = locks[i%count].Extend(b.Context(), expiry) })
	s.must(errors.Join(errs...))
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(float64(s.written.Load()-written)/1e9/took.Hours()*24, "GB/day")
}

// measureCapacity fills the store, and then has a new cluster restore all of its locks.
func (s *Service) measureCapacity(b *testing.B) {
	began := time.Now()
	locks, err := s.Acquire(math.MaxInt, 24*time.Hour)
	if !errors.Is(err, distlock.ErrLimit) {
		b.Fatalf("got %v after %d locks, want ErrLimit", err, len(locks))
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(time.Since(began).Seconds(), "fill-s")
	b.ReportMetric(float64(s.dials.Load()), "fill-dials")
	for err = nil; err == nil; { // the last pages may have room for a few more
		var more []*distlock.Lock
		began = time.Now()
		more, err = s.Acquire(1, 24*time.Hour)
		locks = append(locks, more...)
	}
	b.ReportMetric(time.Since(began).Seconds()*1000, "refusal-ms")
	b.ReportMetric(float64(len(locks)), "locks")
	b.Log(err)
	began = time.Now()
	s.CrashAndRestart()
	b.ReportMetric(time.Since(began).Seconds(), "restart-s")
	s.WantHeld(locks)
}
