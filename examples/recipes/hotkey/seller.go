package hotkey

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"sync"
)

const (
	maxBatch  = 100    // orders per transaction, so that other processes get their turn
	maxQueue  = 1000   // waiting orders per SKU, so that a hot one cannot crowd out the rest
	maxQueues = 10_000 // SKUs in progress; each needs a goroutine
)

// Errors returned by Sell.
var (
	ErrSoldOut        = errors.New("not enough stock")
	ErrQuantity       = errors.New("the quantity must be positive")
	ErrOverloaded     = errors.New("too many orders are waiting")
	ErrClosed         = errors.New("the seller is shutting down")
	ErrUnknownOutcome = errors.New("the order may have been sold; retry it with the same ID")
)

// Order is a request to buy some units of one SKU. It is filled completely or not at all.
type Order struct {
	ID       int64 // the idempotency key: an order is filled at most once per SKU
	Quantity int
}

// Seller batches the orders of one process. It is safe for concurrent use.
type Seller struct {
	transact Transact
	workers  sync.WaitGroup

	mu     sync.Mutex            // guards the fields below
	queues map[string][]*request // a SKU has an entry exactly as long as it has a worker
	closed bool
}

type request struct {
	order Order
	reply chan error // buffered, because the caller may have given up
}

// NewSeller returns a Seller that runs each batch through transact.
func NewSeller(transact Transact) *Seller {
	return &Seller{transact: transact, queues: map[string][]*request{}}
}

// Sell blocks until the order's batch has finished or ctx is done. It returns nil only after the
// sale has committed, whether in this call or in an earlier one with the same ID.
//
// Check for ErrUnknownOutcome first. It means that the commit was not acknowledged, or that ctx
// ended while the batch was running. Retry the order, in any process, until Sell returns nil or
// ErrSoldOut. Any other error means that this call sold nothing, though an earlier one may have.
func (s *Seller) Sell(ctx context.Context, sku string, order Order) error {
	if order.Quantity <= 0 {
		return ErrQuantity
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	r := &request{order: order, reply: make(chan error, 1)}
	if err := s.enqueue(sku, r); err != nil {
		return err
	}
	select {
	case err := <-r.reply:
		return err
	case <-ctx.Done():
		if s.withdraw(sku, r) {
			return ctx.Err()
		}
		return fmt.Errorf("%w: %w", ErrUnknownOutcome, ctx.Err())
	}
}

// Close rejects new orders and waits for the queued ones to finish.
func (s *Seller) Close() {
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()
	s.workers.Wait()
}

// work processes batches until sku's queue is empty.
func (s *Seller) work(sku string) {
	for !s.retireIfIdle(sku) {
		// One buyer's cancellation must not abort other buyers' orders.
		s.sellBatch(context.Background(), sku)
	}
}

// sellBatch runs one transaction, and replies only after it has finished.
func (s *Seller) sellBatch(ctx context.Context, sku string) {
	var (
		batch                []*request
		results              []error
		began, reachedCommit bool
	)
	err := s.transact(ctx, sku, func(ctx context.Context, tx *sql.Tx) (err error) {
		// Pick the batch as late as possible, to include orders that arrived while we waited for
		// the lock. A retry keeps the batch, but recomputes its results.
		if !began {
			batch, began = s.dequeue(sku, maxBatch), true
		}
		results, err = fill(ctx, tx, sku, ordersOf(batch))
		if err == nil {
			reachedCommit = true
		}
		return err
	})
	if !began {
		// The lock or the database is unavailable. Shed the whole queue, because each further batch
		// would probably time out too.
		batch = s.dequeue(sku, maxQueue)
	}
	for i, r := range batch {
		switch {
		case err == nil:
			r.reply <- results[i]
		case reachedCommit:
			r.reply <- fmt.Errorf("%w: %w", ErrUnknownOutcome, err)
		default:
			r.reply <- err
		}
	}
}

func ordersOf(batch []*request) []Order {
	orders := make([]Order, len(batch))
	for i, r := range batch {
		orders[i] = r.order
	}
	return orders
}

// enqueue adds r to sku's queue, and starts a worker if the queue is new.
func (s *Seller) enqueue(sku string, r *request) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	queue, hasWorker := s.queues[sku]
	switch {
	case s.closed:
		return ErrClosed
	case len(queue) >= maxQueue, !hasWorker && len(s.queues) >= maxQueues:
		return ErrOverloaded
	}
	s.queues[sku] = append(queue, r)
	if !hasWorker {
		s.workers.Go(func() { s.work(sku) }) // exits when the queue is empty; Close waits for it
	}
	return nil
}

// dequeue removes and returns up to limit of the oldest requests.
func (s *Seller) dequeue(sku string, limit int) []*request {
	s.mu.Lock()
	defer s.mu.Unlock()
	queue := s.queues[sku]
	n := min(limit, len(queue))
	s.queues[sku] = queue[n:]
	return queue[:n]
}

// withdraw removes r from its queue. It returns false if r is already part of a batch.
func (s *Seller) withdraw(sku string, r *request) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := slices.Index(s.queues[sku], r)
	if i < 0 {
		return false
	}
	s.queues[sku] = slices.Delete(s.queues[sku], i, i+1)
	return true
}

// retireIfIdle deletes sku's queue if it is empty, and reports whether it did.
func (s *Seller) retireIfIdle(sku string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.queues[sku]) > 0 {
		return false
	}
	delete(s.queues, sku)
	return true
}
