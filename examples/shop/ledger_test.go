package main

import (
	"context"
	"crypto/rand"
	"database/sql"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/godistlock/distlock"
)

// A writer with a very short busy timeout retries until another writer releases the write lock.
func TestBusyWriterRetries(t *testing.T) {
	t.Parallel()
	b := ledger{Database: distlock.SQLite, File: filepath.Join(t.TempDir(), "test.db")}
	db, err := b.open()
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	impatient, err := sql.Open("sqlite", b.File+"?_pragma=busy_timeout(1)&_txlock=immediate")
	if err != nil {
		t.Fatal(err)
	}
	defer impatient.Close()
	writer, err := db.BeginTx(t.Context(), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer writer.Rollback()
	tries := 0
	if err := retryWhileBusy(t.Context(), func() error {
		if tries++; tries == 3 {
			if err := writer.Commit(); err != nil {
				t.Fatal(err)
			}
		}
		tx, err := impatient.BeginTx(t.Context(), nil)
		if err != nil {
			return err
		}
		return tx.Rollback()
	}); err != nil || tries != 3 {
		t.Errorf("%d tries, %v", tries, err)
	}
}

// Another run may be under way, or may have been killed before it dropped its schema.
func TestRunsShareADatabase(t *testing.T) {
	dsn := os.Getenv("DISTLOCK_TEST_POSTGRES")
	if dsn == "" {
		t.Skip("DISTLOCK_TEST_POSTGRES is not set")
	}
	for range 2 {
		b := newLedger(options{database: distlock.Postgres, dsn: dsn}, t.TempDir(), fences)
		db, err := b.open()
		if err != nil {
			t.Fatal(err)
		}
		defer db.Close()
		defer b.drop(t.Context(), db)
		if err := b.create(t.Context(), db); err != nil {
			t.Fatal(err)
		}
		cfg := start{Name: "shop-1", Ledger: b}.config(db)
		cfg.Secret = rand.Text() + rand.Text()
		cfg.SessionTTL, cfg.JoinTimeout = time.Minute, time.Minute // outlasts a stall
		cluster, err := distlock.Join(cfg)
		if err != nil {
			t.Fatal(err)
		}
		defer cluster.Close()
		err = cluster.Do(t.Context(), product, func(ctx context.Context, _ distlock.Fence) error {
			return b.guard().Tx(ctx, db, distlock.LockFrom(ctx), func(*sql.Tx) error { return nil })
		})
		if err != nil {
			t.Errorf("a guarded transaction: got %v, want nil", err)
		}
	}
}
