package gossip

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/sim/virtualtime"
)

func TestVirtualOnlyALastingLookupFailureIsAWarning(t *testing.T) {
	for name, c := range map[string]struct {
		fails       func(since time.Duration) bool
		least, most int // warnings in an hour
	}{
		"a first start":    {func(since time.Duration) bool { return since < 40*time.Second }, 0, 0},
		"repeated updates": {func(since time.Duration) bool { return since%(5*time.Minute) < 40*time.Second }, 0, 0},
		"a retired name":   {func(time.Duration) bool { return true }, 6, 12},
	} {
		t.Run(name, func(t *testing.T) {
			virtualtime.Test(t, func(t *testing.T) {
				w := newWorld(t, 1)
				var log bytes.Buffer
				began := time.Now()
				w.startAt(0, 1, func(cfg *Config) {
					cfg.Logger = slog.New(slog.NewTextHandler(&log, nil))
					cfg.Seeds = func(context.Context) ([]string, error) {
						if c.fails(time.Since(began)) {
							return nil, errors.New("no such host")
						}
						return nil, nil
					}
				})
				time.Sleep(time.Hour)
				w.end()
				if got := strings.Count(log.String(), "level=WARN"); got < c.least || got > c.most {
					t.Errorf("got %d warnings, want %d to %d", got, c.least, c.most)
				}
				if !strings.Contains(log.String(), "no such host") {
					t.Errorf("got the log %q, want the lookup's error in it", &log)
				}
			})
		})
	}
}
