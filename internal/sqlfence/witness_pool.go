package sqlfence

import (
	"context"
	"database/sql"
	"fmt"
	"time"

	"github.com/godistlock/distlock/internal/base"
)

// While the database is unresponsive, witness calls pile up and can exhaust a size-limited pool.
// Further calls must not wait in that pool's queue. For a queued call, database/sql opens
// connections in the background, one at a time and without a deadline. A single hung attempt would
// block the whole pool for minutes after the server is back.

// poolWait is how long a witness call waits for an earlier one to free a connection. It is short,
// because the call still needs time to connect. The cluster retries failed calls.
const poolWait = time.Second

// poolPoll is the polling interval for the pool, which has no way to signal a free connection. It
// is about the time of a write, because calls for pages queue here even if the database is healthy.
const poolPoll = time.Millisecond

// awaitFreeConn waits until the witness's earlier calls are no longer using all of db's
// connections.
func awaitFreeConn(ctx context.Context, db *sql.DB) error {
	limit := db.Stats().MaxOpenConnections // 0 means unlimited
	for began := time.Now(); limit > 0 && base.EarlierCalls(ctx) >= limit; {
		if ctx.Err() != nil || time.Since(began) >= poolWait {
			return fmt.Errorf("all %d of DB's connections are still waiting for the database to respond; "+
				"remove SetMaxOpenConns so that the witness can open another", limit)
		}
		select {
		case <-time.After(poolPoll):
		case <-ctx.Done():
		}
	}
	return nil
}
