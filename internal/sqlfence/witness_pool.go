package sqlfence

import (
	"context"
	"database/sql"
	"fmt"
	"time"

	"github.com/godistlock/distlock/internal/base"
)

// The calls of a witness overlap while its server is silent, so they can fill a pool that has a
// limit. A further call must not wait in the queue of that pool. For a waiting call, database/sql
// opens the next connection in the background, one at a time and without a deadline. One such
// attempt that hangs would block the whole pool for minutes after the server is back.

// poolWait is how long a call waits for another one to end. It is short, because the call needs its
// own time to connect. The cluster repeats a call that has failed.
const poolWait = time.Second

// poolPoll is the pause between two looks at the pool, which does not announce a free connection.
const poolPoll = 25 * time.Millisecond

// awaitRoom returns when the earlier calls leave a connection of db for this one.
func awaitRoom(ctx context.Context, db *sql.DB) error {
	limit := db.Stats().MaxOpenConnections // 0 means none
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
