package dashboard_test

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
)

// witnessRow is a record and its version. The zero value is a missing record.
type witnessRow struct {
	record  []byte
	version string
}

// restorableWitness is a witness for one group, whose row a test can back up and restore.
type restorableWitness struct {
	mu     sync.Mutex // guards the fields below
	row    witnessRow
	writes int
}

func (w *restorableWitness) Load(ctx context.Context, _ string) ([]byte, string, error) {
	row := w.backUp()
	return row.record, row.version, ctx.Err()
}

func (w *restorableWitness) Swap(ctx context.Context, _, version string, record []byte) (string, bool, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if ctx.Err() != nil || version != w.row.version {
		return "", false, ctx.Err()
	}
	w.writes++
	w.row = witnessRow{record, fmt.Sprint(w.writes)}
	return w.row.version, true, nil
}

func (w *restorableWitness) backUp() witnessRow {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.row
}

func (w *restorableWitness) restore(row witnessRow) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.row = row
}

// restorable returns three voters and a client that use w. The log counts errors about lost writes.
func restorable(t *testing.T, w *restorableWitness) (*distlocktest.Cluster, *mentions) {
	log := &mentions{text: "deleted or restored, a schema tool dropped its table"}
	c := distlocktest.New(t, 4, func(i int, cfg *distlock.Config) {
		cfg.Witness = w
		cfg.NoVote = i == 3
		cfg.Logger = slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelError}))
	})
	return c, log
}

func TestALostWitnessWriteIsReported(t *testing.T) {
	// To the cluster, a failover that loses commits looks like a restore.
	for name, backUp := range map[string]func(*restorableWitness) witnessRow{
		"deleted":  func(*restorableWitness) witnessRow { return witnessRow{} },
		"restored": (*restorableWitness).backUp,
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := &restorableWitness{}
				c, log := restorable(t, w)
				client := c.Member(3)
				held, err := client.Lock(t.Context(), "key")
				if err != nil {
					t.Fatal(err)
				}
				backup := backUp(w)
				time.Sleep(10 * time.Second)
				wantAnswer(t, client, "overview", "!witness-lost-write")

				for range 3 {
					w.restore(backup)
					time.Sleep(8 * time.Second)
				}
				if n := log.count.Load(); n != 1 {
					t.Errorf("got %d errors in the log within 24 s, want 1", n)
				}
				wantAnswer(t, client, "overview", "witness-lost-write", "deleted or restored", "schema tool", "but the witness has lost a write")
				if err := held.Err(); err != nil {
					t.Errorf("Err() = %v, want nil", err)
				}

				time.Sleep(10*time.Minute + 10*time.Second)
				wantAnswer(t, client, "overview", "!witness-lost-write")
			})
		})
	}
}

// The record of an earlier cluster makes the running one give up, although no voter has failed.
func TestATakeoverAfterARestoreDoesNotBlameTheVoters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &restorableWitness{}
		c, log := restorable(t, w)
		backup := w.backUp()
		for i := range 4 {
			c.Kill(i)
		}
		for i := range 4 {
			c.Start(i)
		}
		time.Sleep(time.Minute)
		wantAnswer(t, c.Member(3), "overview", "why most voters failed", "!witness-lost-write")
		if n := log.count.Load(); n != 0 {
			t.Errorf("got %d errors in the log after an ordinary takeover, want 0", n)
		}

		w.restore(backup)
		time.Sleep(90 * time.Second)
		wantAnswer(t, c.Member(3), "overview", "A new cluster took over", "witness-lost-write", "!why most voters failed")
		if n := log.count.Load(); n == 0 {
			t.Error("got no error in the log after the restore, want at least 1")
		}
	})
}
