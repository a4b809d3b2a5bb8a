package dashboard_test

import (
	"bytes"
	"context"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
	"github.com/godistlock/distlock/internal/base"
)

// riskyWitness reports a risk with each write, as SQLWitness does.
type riskyWitness struct {
	*distlocktest.Witness
	risk atomic.Value
}

func (w *riskyWitness) Swap(ctx context.Context, group, version string, record []byte) (string, bool, error) {
	risk, _ := w.risk.Load().(string)
	base.ReportRisk(ctx, risk)
	return w.Witness.Swap(ctx, group, version, record)
}

// mentions counts a text in a log.
type mentions struct {
	text  string
	count atomic.Int64
}

func (m *mentions) Write(line []byte) (int, error) {
	m.count.Add(int64(bytes.Count(line, []byte(m.text))))
	return len(line), nil
}

func TestARiskOfTheWitnessIsShownWhileItLasts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &riskyWitness{Witness: distlocktest.NewWitness()}
		log := &mentions{text: "some_setting"}
		c := distlocktest.New(t, 4, func(i int, cfg *distlock.Config) {
			cfg.Witness = w
			cfg.NoVote = i == 3
			cfg.Logger = slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelWarn}))
		})
		w.risk.Store("raise some_setting")
		time.Sleep(10 * time.Second)
		wantAnswer(t, c.Member(3), "overview", "witness-risk", `Raise some_setting\.`)

		w.risk.Store("")
		time.Sleep(10 * time.Second)
		wantAnswer(t, c.Member(3), "overview", "!witness-risk")
		if n := log.count.Load(); n != 1 {
			t.Errorf("%d warnings name the setting; want one", n)
		}
	})
}
