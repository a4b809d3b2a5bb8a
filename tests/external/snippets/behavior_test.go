package snippets

import (
	"context"
	"errors"
	"io"
	"testing"
	"time"
	_ "time/tzdata"

	"github.com/robfig/cron/v3"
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
