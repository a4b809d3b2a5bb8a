package sqltest

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/godistlock/distlock"
)

const (
	sessionTTL     = 2 * time.Second
	witnessTimeout = 4 * time.Second
)

// logText collects the log of all processes of a test.
type logText struct {
	mu   sync.Mutex // guards text
	text strings.Builder
}

func newLog(t *testing.T) *logText {
	l := new(logText)
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(l.String())
		}
	})
	return l
}

func (l *logText) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

func (l *logText) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}

// startWith starts a process that knows only the witness. The process has a new address.
func startWith(t *testing.T, w distlock.Witness, name string, log *logText, level slog.Level) *distlock.Cluster {
	t.Helper()
	c, err := distlock.Start(distlock.Config{
		Name: name, Group: "distlock", Bind: "127.0.0.1:0", Insecure: true, Expect: 1,
		Witness: w, SessionTTL: sessionTTL, WitnessTimeout: witnessTimeout,
		Logger: slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: level})).With("process", name),
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

// acquire waits for a lock, also while the cluster has no quorum.
func acquire(t *testing.T, c *distlock.Cluster, key string) *distlock.Lock {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	lock, err := c.Lock(ctx, key)
	if err != nil {
		t.Fatalf("Lock(%q) = %v, want nil", key, err)
	}
	return lock
}

// takeovers returns the number of takeovers in the record, which it reads as an operator does.
func takeovers(t *testing.T, w distlock.SQLWitness) int {
	t.Helper()
	var data []byte
	var record struct{ Takeovers int }
	err := w.DB.QueryRowContext(t.Context(), "SELECT record FROM "+w.Table+" WHERE group_name = 'distlock'").Scan(&data)
	wants(t, "the record", errors.Join(err, json.Unmarshal(data, &record)), nil)
	return record.Takeovers
}

// awaitVoters waits until the processes are the voters of one cluster.
func awaitVoters(t *testing.T, processes ...*distlock.Cluster) {
	t.Helper()
	eventually(t, "all processes vote in one cluster", func() bool {
		for _, c := range processes {
			s, voters := c.Status(), 0
			for _, m := range s.Members {
				if m.Role == distlock.Voter {
					voters++
				}
			}
			if voters != len(processes) || s.Leader == "" || s.Leader != processes[0].Status().Leader {
				return false
			}
		}
		return true
	})
}

func TestClusterReplacesALostMajority(t *testing.T) {
	eachWitness(t, func(t *testing.T, d database, dsn string) {
		t.Parallel()
		w, log := d.witness(t, dsn), newLog(t)
		start := func(name string) *distlock.Cluster {
			db := d.openBy(t, dsn)
			db.SetMaxOpenConns(2)
			return startWith(t, distlock.SQLWitness{DB: db, Dialect: d.dialect, Table: w.Table}, name, log, slog.LevelInfo)
		}
		a, b, survivor := start("a"), start("b"), start("c")
		awaitVoters(t, a, b, survivor)
		old := acquire(t, survivor, "k")

		var closing sync.WaitGroup
		closing.Go(func() { a.Close() })
		closing.Go(func() { b.Close() })
		closing.Wait()
		lost := time.Now()
		x, y := start("x"), start("y")
		next := acquire(t, x, "k")
		if old.Err() == nil || next.Fence() <= old.Fence() {
			t.Errorf("fence %d is granted after fence %d, whose error is %v", next.Fence(), old.Fence(), old.Err())
		}
		if took, limit := time.Since(lost), witnessTimeout+sessionTTL+5*time.Second; took > limit {
			t.Errorf("the first grant has taken %v; want at most %v", took, limit)
		}
		awaitVoters(t, x, y, survivor)
		if n := takeovers(t, w); n != 1 {
			t.Errorf("%d takeovers; want 1", n)
		}
		wants(t, "Unlock", next.Unlock(t.Context()), nil)
		if last := acquire(t, survivor, "k"); last.Fence() <= next.Fence() {
			t.Errorf("the survivor gets fence %d after fence %d", last.Fence(), next.Fence())
		}
	})
}

// The application shares its pool with the witness, and takes all connections.
func TestClusterLogsAnExhaustedPoolAndResumes(t *testing.T) {
	w, log := postgres.witness(t, server(t, "DISTLOCK_TEST_POSTGRES")), newLog(t)
	w.DB.SetMaxOpenConns(2)
	c := startWith(t, w, "a", log, slog.LevelWarn)
	first := acquire(t, c, "k")
	taken := []*sql.Tx{begin(t, w.DB, sql.LevelDefault), begin(t, w.DB, sql.LevelDefault)}
	eventually(t, "the cluster stops, and the holder loses its lock", func() bool { return first.Err() != nil })
	for _, want := range []string{"DB's connection pool is exhausted, with 2 of 2 connections in use", "give the witness a *sql.DB of its own"} {
		if !strings.Contains(log.String(), want) {
			t.Errorf("no warning says %q", want)
		}
	}
	for _, tx := range taken {
		tx.Rollback()
	}
	if next := acquire(t, c, "k"); next.Fence() <= first.Fence() || takeovers(t, w) != 0 {
		t.Errorf("fence %d follows fence %d, after %d takeovers", next.Fence(), first.Fence(), takeovers(t, w))
	}
}
