package jobrecipes

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"testing/synctest"
	"time"
	_ "time/tzdata"

	"github.com/robfig/cron/v3"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/contrib/gocronlock"
	"github.com/godistlock/distlock/distlocktest"
)

func wantErr(t *testing.T, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Fatalf("got the error %v; want %v", got, want)
	}
}

func join(t *testing.T) (context.Context, *distlock.Cluster) {
	t.Helper()
	cluster, err := distlock.Join(distlock.Config{Bind: "127.0.0.1:0"})
	wantErr(t, err, nil)
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	t.Cleanup(func() { cancel(); cluster.Close() })
	return ctx, cluster
}

func TestFollowerLearnsTheLeadersURL(t *testing.T) {
	ctx, cluster := join(t)
	ctx, stop := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer stop()
	wg.Go(func() {
		runMailer(ctx, cluster, "http://a", func(ctx context.Context) error { <-ctx.Done(); return nil })
	})
	wantErr(t, followMailer(ctx, cluster, func(url string) {
		if url == "http://a" {
			stop()
		}
	}), nil)
	wantErr(t, ctx.Err(), context.Canceled)
}

func TestExportIsRetriedForSixHours(t *testing.T) {
	job := exportInvoices(func(context.Context, time.Time) error { return io.EOF })
	for age, wantsRetry := range map[time.Duration]bool{5 * time.Hour: true, 7 * time.Hour: false} {
		err := job(t.Context(), time.Now().Add(-age))
		wantErr(t, err, io.EOF)
		if isWrapped := errors.Unwrap(err) != nil; isWrapped != wantsRetry {
			t.Errorf("a tick of %v ago asks for a retry: %t", age, isWrapped)
		}
	}
}

func TestLockOutlivesTheCommand(t *testing.T) {
	ctx, cluster := join(t)
	handle, err := lockDeployment(ctx, distlock.Config{Bind: "127.0.0.1:0", Peers: []string{cluster.Status().Addr}})
	wantErr(t, err, nil)
	short, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
	defer cancel()
	wantErr(t, awaitDeployment(short, cluster), context.DeadlineExceeded)
	wantErr(t, cluster.Release(ctx, handle), nil)
	wantErr(t, awaitDeployment(ctx, cluster), nil)
}

func TestParserSkipsOrRepeatsWhenClocksChange(t *testing.T) {
	nights := []time.Time{time.Date(2026, 3, 28, 20, 0, 0, 0, time.UTC), time.Date(2026, 10, 24, 20, 0, 0, 0, time.UTC)}
	for spec, want := range map[string][2]int{"30 2 * * *": {0, 2}, "30 3 * * *": {1, 1}} {
		schedule, err := cron.ParseStandard("CRON_TZ=Europe/Berlin " + spec)
		wantErr(t, err, nil)
		var got [2]int
		for i, night := range nights {
			for tick := schedule.Next(night); tick.Sub(night) < 12*time.Hour; tick = schedule.Next(tick) {
				got[i]++
			}
		}
		if got != want {
			t.Errorf("%q has %v ticks in March and October; want %v", spec, got, want)
		}
	}
}

func TestOrderTellsWhatHasHappened(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := distlocktest.New(t, 3)
		wantStatus := func(want int, sku string, sell func(context.Context) error) {
			t.Helper()
			ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
			defer cancel()
			answer, request := httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, http.MethodPost, "/", nil)
			request.SetPathValue("sku", sku)
			order(answer, request, c.Member(0), sell)
			if answer.Code != want {
				t.Errorf("%s: got %d; want %d", sku, answer.Code, want)
			}
		}
		_, err := c.Member(1).Lock(t.Context(), "busy", distlock.TTL(time.Hour))
		wantErr(t, err, nil)
		wantStatus(http.StatusConflict, "busy", nil)
		wantStatus(http.StatusGatewayTimeout, "slow", func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() })
		wantStatus(http.StatusInternalServerError, "broken", func(context.Context) error { return io.EOF })
		wantStatus(http.StatusOK, "finished", func(context.Context) error { c.Cut(0); return nil })
		wantStatus(http.StatusServiceUnavailable, "cut off", nil)
	})
}

func TestADefaultTTLEndsNoRunOfGocron(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := distlocktest.New(t, 1, func(_ int, cfg *distlock.Config) { cfg.Defaults = []distlock.LockOption{distlock.TTL(time.Second)} })
		run, err := gocronlock.NewLocker(c.Member(0), time.Second).Lock(t.Context(), "report")
		wantErr(t, err, nil)
		time.Sleep(time.Minute)
		wantErr(t, run.Unlock(t.Context()), nil)
	})
}
