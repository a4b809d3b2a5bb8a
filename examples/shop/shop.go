package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log"
	"net/http"
	"time"

	"github.com/godistlock/distlock"
)

// mode selects how a product is protected from concurrent orders.
type mode string

const (
	none   mode = "none"   // nothing
	locks  mode = "locks"  // a lock
	fences mode = "fences" // a lock, plus a fencing token checked by the database
)

// shop is the service. All its processes sell from the same database.
type shop struct {
	name  string
	mode  mode
	locks distlock.Locker // nil without locks
	db    *sql.DB
	guard distlock.SQLGuard
	fault *fault
}

// order sells one item. It reads the stock, waits (for a payment, say) and writes the remaining
// stock. Only the lock prevents concurrent orders from interleaving.
//
// A real service would use lock.Context(ctx), which is cancelled if the lock is lost. That makes
// late writes rare but not impossible, since a paused process may write before it notices. This
// example omits lock.Context to show the guard rejecting such a write.
func (s *shop) order(w http.ResponseWriter, r *http.Request) {
	ctx := r.Context()
	// The sku column compares byte for byte, so each row has exactly one key. With a collation that
	// ignores case or trailing spaces, look up the canonical ID first and lock that.
	sku := r.PathValue("sku")
	var fence distlock.Fence
	if s.mode != none {
		lock, err := s.locks.Lock(ctx, sku, distlock.Wait(20*time.Second)) // outlasts a paused holder
		if err != nil {
			s.fail(w, err, http.StatusServiceUnavailable)
			return
		}
		defer lock.Unlock(ctx)
		fence = lock.Fence()
	}
	if s.mode == fences {
		if err := s.admit(ctx, sku, fence); err != nil {
			s.refuse(w, r, sku, fence, err)
			return
		}
	}
	stock, err := s.stock(ctx, sku)
	switch {
	case err != nil:
		s.fail(w, err, http.StatusInternalServerError)
		return
	case stock <= 0:
		http.Error(w, "sold out", http.StatusGone)
		return
	}
	think(ctx)
	s.fault.here(ctx, fence)
	if err := s.sell(ctx, sku, stock, fence); err != nil {
		s.refuse(w, r, sku, fence, err)
		return
	}
	fmt.Fprintf(w, "yours; %d left\n", stock-1)
}

// refuse sends the error response for an order that wrote nothing.
func (s *shop) refuse(w http.ResponseWriter, r *http.Request, sku string, fence distlock.Fence, err error) {
	if !errors.Is(err, distlock.ErrStaleFence) {
		s.fail(w, err, http.StatusInternalServerError)
		return
	}
	s.noteRefused(r.Context(), sku, fence)
	s.fail(w, err, http.StatusConflict) // the customer may try again
}

// fail logs why an order failed. The customer gets a generic message, because err may name other
// processes or the database.
func (s *shop) fail(w http.ResponseWriter, err error, status int) {
	log.Printf("%s rejected an order: %v", s.name, err)
	http.Error(w, "try again later", status)
}

// admit records the fencing token before the stock is read, so that the database rejects any
// further writes from earlier holders. Otherwise one of them could write after our read, and this
// order would overwrite its update.
func (s *shop) admit(ctx context.Context, sku string, fence distlock.Fence) error {
	return s.inTx(ctx, func(tx *sql.Tx) error { return s.guard.Admit(ctx, tx, sku, fence) })
}

func (s *shop) stock(ctx context.Context, sku string) (n int64, err error) {
	err = retryWhileBusy(ctx, func() error {
		return s.db.QueryRowContext(ctx, `SELECT n FROM stock WHERE sku = $1`, sku).Scan(&n)
	})
	return n, err
}

// sell writes the reduced stock and the order. It rechecks the token in the same transaction, so
// the check holds until the commit.
func (s *shop) sell(ctx context.Context, sku string, read int64, fence distlock.Fence) error {
	return s.inTx(ctx, func(tx *sql.Tx) error {
		if s.mode == fences {
			if err := s.guard.Admit(ctx, tx, sku, fence); err != nil {
				return err
			}
		}
		if _, err := tx.ExecContext(ctx, `UPDATE stock SET n = $1 WHERE sku = $2`, read-1, sku); err != nil {
			return err
		}
		_, err := tx.ExecContext(ctx, `INSERT INTO orders (sku, shop, stock, fence) VALUES ($1, $2, $3, $4)`, sku, s.name, read, int64(fence))
		return err
	})
}

// noteRefused records a rejected write and the current token for the final table.
func (s *shop) noteRefused(ctx context.Context, sku string, fence distlock.Fence) {
	err := s.inTx(ctx, func(tx *sql.Tx) error {
		_, err := tx.ExecContext(ctx, `INSERT INTO refused (sku, shop, fence, newest)
			SELECT $1, $2, $3, coalesce(max(fence), 0) FROM distlock_fences`, sku, s.name, int64(fence))
		return err
	})
	if err != nil {
		s.fault.say(sayFailed+"recording a rejected write: %v", err)
	}
}

// inTx runs write in a transaction.
func (s *shop) inTx(ctx context.Context, write func(*sql.Tx) error) error {
	return retryWhileBusy(ctx, func() error {
		tx, err := s.db.BeginTx(ctx, nil)
		if err != nil {
			return err
		}
		defer func() { _ = tx.Rollback() }()      // no-op after Commit
		if s.guard.Dialect == distlock.Postgres { // a hung holder must not block its successor
			if _, err := tx.ExecContext(ctx, `SET LOCAL idle_in_transaction_session_timeout = '10s'`); err != nil {
				return err
			}
		}
		if err := write(tx); err != nil {
			return err
		}
		return tx.Commit()
	})
}

// think simulates the work between reading the stock and making the sale.
func think(ctx context.Context) {
	t := time.NewTimer(10 * time.Millisecond)
	defer t.Stop()
	select {
	case <-t.C:
	case <-ctx.Done():
	}
}
