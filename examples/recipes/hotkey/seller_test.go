package hotkey

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
)

type txFunc = func(context.Context, *sql.Tx) error

// shop is a Seller in virtual time. Another process holds the lock until the test calls release,
// so the orders placed before that share a batch.
type shop struct {
	*store
	*Seller
	locks   *distlocktest.Locker
	release func()

	beforeCommit func(context.Context, *sql.Tx) error
	afterCommit  error // reported instead of a successful commit
}

func withShop(t *testing.T, units int, test func(*testing.T, *shop)) {
	synctest.Test(t, func(t *testing.T) {
		s := &shop{store: newSQLiteStore(t, units), locks: distlocktest.NewLocker(t)}
		held, err := s.locks.Other().Lock(t.Context(), sku)
		must(t, err)
		s.release = func() { must(t, held.Unlock(t.Context())) }
		s.Seller = NewSeller(s.transactWithFaults)
		defer s.Close()
		test(t, s)
	})
}

func (s *shop) transactWithFaults(ctx context.Context, sku string, fn txFunc) error {
	err := Fenced(s.locks, s.guard, s.db)(ctx, sku, func(ctx context.Context, tx *sql.Tx) error {
		if err := fn(ctx, tx); err != nil || s.beforeCommit == nil {
			return err
		}
		return s.beforeCommit(ctx, tx)
	})
	return errors.Join(err, s.afterCommit)
}

// place calls Sell in the background, and returns once that call has blocked or finished.
func (s *shop) place(ctx context.Context, id, quantity int) <-chan error {
	result := make(chan error, 1)
	go func() { result <- s.Sell(ctx, sku, Order{ID: int64(id), Quantity: quantity}) }()
	synctest.Wait()
	return result
}

func TestSellsOutMidBatch(t *testing.T) {
	withShop(t, 5, func(t *testing.T, s *shop) {
		ctx := t.Context()
		first := s.place(ctx, 1, 3)
		duplicate := s.place(ctx, 1, 3)
		tooLarge := s.place(ctx, 2, 3)
		fits := s.place(ctx, 3, 2)
		tooLate := s.place(ctx, 4, 1)
		s.release()
		wantResult(t, <-first, nil)
		wantResult(t, <-duplicate, nil)
		wantResult(t, <-tooLarge, ErrSoldOut)
		wantResult(t, <-fits, nil)
		wantResult(t, <-tooLate, ErrSoldOut)
		s.wantSold(5)
	})
}

func TestRejectsInvalidOrders(t *testing.T) {
	withShop(t, 5, func(t *testing.T, s *shop) {
		wantResult(t, <-s.place(t.Context(), 1, 0), ErrQuantity)
		wantResult(t, <-s.place(t.Context(), 1, -1), ErrQuantity)
		wantResult(t, s.Sell(t.Context(), "no such SKU", Order{ID: 1, Quantity: 1}), sql.ErrNoRows)
		s.wantSold(0)
	})
}

func TestQueueAndBatchesAreBounded(t *testing.T) {
	withShop(t, 2*maxQueue, func(t *testing.T, s *shop) {
		batches := 0
		s.beforeCommit = func(context.Context, *sql.Tx) error {
			batches++
			return nil
		}
		var results []<-chan error
		for id := range maxQueue {
			results = append(results, s.place(t.Context(), id, 1))
		}
		wantResult(t, <-s.place(t.Context(), maxQueue, 1), ErrOverloaded)
		s.release()
		for _, result := range results {
			wantResult(t, <-result, nil)
		}
		if want := maxQueue / maxBatch; batches != want {
			t.Errorf("got %d batches, want %d", batches, want)
		}
		s.wantSold(maxQueue)
	})
}

func TestNumberOfQueuesIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewSeller(func(context.Context, string, txFunc) error {
			time.Sleep(maxWait)
			return distlock.ErrNoQuorum
		})
		defer s.Close()
		order := Order{ID: 1, Quantity: 1}
		for i := range maxQueues {
			go s.Sell(t.Context(), fmt.Sprint(i), order)
		}
		synctest.Wait()
		wantResult(t, s.Sell(t.Context(), sku, order), ErrOverloaded)
		wantResult(t, s.Sell(t.Context(), "0", order), distlock.ErrNoQuorum)
		synctest.Wait() // the idle queues are gone now
		wantResult(t, s.Sell(t.Context(), sku, order), distlock.ErrNoQuorum)
	})
}

func TestBusyLockFailsTheWholeQueueInTime(t *testing.T) {
	withShop(t, 5, func(t *testing.T, s *shop) {
		began := time.Now()
		var results []<-chan error
		for id := range 3 * maxBatch {
			results = append(results, s.place(t.Context(), id, 1))
		}
		for _, result := range results {
			wantResult(t, <-result, distlock.ErrBusy)
		}
		if took := time.Since(began); took >= 2*maxWait {
			t.Errorf("got the last reply after %v, want about %v", took, maxWait)
		}
		s.wantSold(0)
	})
}

func TestCancellingAQueuedOrderWithdrawsIt(t *testing.T) {
	withShop(t, 5, func(t *testing.T, s *shop) {
		ctx, cancel := context.WithCancel(t.Context())
		cancelled, other := s.place(ctx, 1, 1), s.place(t.Context(), 2, 2)
		cancel()
		wantResult(t, <-cancelled, context.Canceled)
		s.release()
		wantResult(t, <-other, nil)
		s.wantSold(2)
	})
}

func TestCancellingDuringABatchDoesNotAbortIt(t *testing.T) {
	withShop(t, 5, func(t *testing.T, s *shop) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		s.beforeCommit = func(context.Context, *sql.Tx) error {
			cancel()
			time.Sleep(time.Second)
			return nil
		}
		cancelled, other := s.place(ctx, 1, 1), s.place(t.Context(), 2, 2)
		s.release()
		wantResult(t, <-cancelled, ErrUnknownOutcome)
		wantResult(t, <-other, nil)
		s.wantSold(3)
	})
}

func TestBatchThatNeverCommitsConfirmsNothing(t *testing.T) {
	withShop(t, 1, func(t *testing.T, s *shop) {
		s.beforeCommit = func(ctx context.Context, _ *sql.Tx) error {
			<-ctx.Done() // after maxHold
			return nil
		}
		accepted, rejected := s.place(t.Context(), 1, 1), s.place(t.Context(), 2, 1)
		s.release()
		wantResult(t, <-accepted, ErrUnknownOutcome)
		wantResult(t, <-rejected, ErrUnknownOutcome) // the unit is still there, so it is not sold out
		synctest.Wait()                              // for the rollback
		s.wantSold(0)
	})
}

func TestRetryAfterALostAcknowledgementSellsOnce(t *testing.T) {
	withShop(t, 5, func(t *testing.T, s *shop) {
		s.release()
		s.afterCommit = io.ErrUnexpectedEOF
		wantResult(t, <-s.place(t.Context(), 1, 3), ErrUnknownOutcome)
		s.afterCommit = nil
		wantResult(t, <-s.place(t.Context(), 1, 3), nil)
		s.wantSold(3)
	})
}

func TestRetriedTransactionKeepsItsBatch(t *testing.T) {
	withShop(t, 5, func(t *testing.T, s *shop) {
		s.beforeCommit = func(context.Context, *sql.Tx) error {
			s.beforeCommit = nil
			_, err := s.db.Exec("DELETE FROM orders") // a second writer gets SQLITE_BUSY, which Tx retries
			return err
		}
		first, second := s.place(t.Context(), 1, 3), s.place(t.Context(), 2, 3)
		s.release()
		wantResult(t, <-first, nil)
		wantResult(t, <-second, ErrSoldOut)
		s.wantSold(3)
	})
}

func TestCloseDrainsTheQueue(t *testing.T) {
	withShop(t, 5, func(t *testing.T, s *shop) {
		queued := s.place(t.Context(), 1, 1)
		time.AfterFunc(time.Second, s.release)
		s.Close()
		s.wantSold(1)
		wantResult(t, <-queued, nil)
		wantResult(t, <-s.place(t.Context(), 2, 1), ErrClosed)
	})
}
