// Package hotkey batches orders for a product in high demand. Copy it and adapt stock.go to your
// schema; it is not part of the library's API.
//
// A lock has one holder at a time, so adding buyers to a hot key only makes its queue longer. Here
// each process queues its orders locally, acquires the lock once, and fills the waiting orders in a
// single fenced transaction. An order never waits for a batch to fill up, so batching adds no
// latency when there is no contention.
//
//	seller := hotkey.NewSeller(hotkey.Fenced(cluster, guard, db)) // one per process
//	defer seller.Close()                                          // before cluster.Leave
//
//	err := seller.Sell(ctx, "sku-42", hotkey.Order{ID: 1001, Quantity: 2})
//
// Orders are served in FIFO order within a process, but not across processes. Any other code that
// changes the stock, such as restocking, must use the same lock and guard.
//
// Apply Schema and call guard.CreateTable first, and normalize SKUs, because they are used as
// lock keys. If a process crashes mid-batch, orders for that SKU fail until its session expires.
package hotkey
