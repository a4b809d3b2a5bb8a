package snippets

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"
	_ "time/tzdata"

	"github.com/robfig/cron/v3"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
)

func wantErr(t *testing.T, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Fatalf("got the error %v; want %v", got, want)
	}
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
		wantStatus := func(want int, id string, sell func(context.Context) error) {
			t.Helper()
			ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
			defer cancel()
			answer, request := httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, http.MethodPost, "/", nil)
			request.SetPathValue("id", id)
			order(answer, request, c.Member(0), func(ctx context.Context, _ int) error { return sell(ctx) })
			if answer.Code != want {
				t.Errorf("order %q: got %d; want %d", id, answer.Code, want)
			}
		}
		_, err := c.Member(1).Lock(t.Context(), "sku-42", distlock.TTL(time.Hour))
		wantErr(t, err, nil)
		for _, spelling := range []string{"42", "042", "+42"} {
			wantStatus(http.StatusConflict, spelling, nil)
		}
		wantStatus(http.StatusNotFound, "42 ", nil)
		wantStatus(http.StatusGatewayTimeout, "1", func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() })
		wantStatus(http.StatusInternalServerError, "2", func(context.Context) error { return io.EOF })
		wantStatus(http.StatusOK, "3", func(context.Context) error { c.Cut(0); return nil })
		wantStatus(http.StatusServiceUnavailable, "4", nil)
	})
}
