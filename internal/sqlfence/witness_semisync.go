package sqlfence

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
)

// A semisynchronous MySQL or MariaDB primary waits for a replica, but by default only for 10 s. It
// then falls back to acknowledging commits on its own. If the replica was promoted in the meantime,
// each of the two servers could give a different cluster its lease. While semisynchronous
// replication is on, we therefore fail every write that no replica has acknowledged.
//
// That includes a server that has never had a replica. It may be the promoted one, but a former
// primary looks the same after a restart. Only an operator can tell them apart, and says so by
// attaching a replica or turning semisynchronous replication off.

// semisync is a primary's semisynchronous replication state. It is zero if the feature is off.
type semisync struct {
	prefix string            // prefix of the semisync variables' names, which varies by server
	values map[string]string // settings and status variables, by lowercase name
}

// checkReplica returns an error if the server should have waited for a replica, but may have
// committed the latest write alone.
func (s server) checkReplica(ctx context.Context) error {
	if !s.hasSemisync {
		return nil
	}
	state, err := readSemisync(ctx, s.conn)
	if err != nil {
		return fmt.Errorf("reading the replication status: %w", err)
	}
	return state.refusal()
}

// readSemisync reads the server's semisync state. Its SHOW statements run in a transaction, so that
// a router won't send them to a replica. The transaction takes no locks. We don't use sql.Tx,
// because its Rollback would ignore ctx.
func readSemisync(ctx context.Context, conn *sql.Conn) (_ semisync, err error) {
	// With MariaDB's sql_mode=ORACLE, BEGIN would open a statement block instead.
	if _, err := conn.ExecContext(ctx, "START TRANSACTION"); err != nil {
		return semisync{}, err
	}
	defer func() {
		// With completion_type=CHAIN, a plain ROLLBACK would leave the next write in a transaction.
		_, endErr := conn.ExecContext(ctx, "ROLLBACK AND NO CHAIN")
		err = cmp.Or(err, endErr)
	}()
	values := map[string]string{}
	if err := show(ctx, conn, "SHOW GLOBAL VARIABLES LIKE 'rpl_semi_sync%'", values); err != nil {
		return semisync{}, err
	}
	// The variables' names contain "source" in current MySQL, but "master" in MariaDB and in MySQL's
	// older plugin.
	for _, prefix := range []string{"rpl_semi_sync_source_", "rpl_semi_sync_master_"} {
		if values[prefix+"enabled"] == "ON" {
			err := show(ctx, conn, "SHOW GLOBAL STATUS LIKE 'Rpl_semi_sync%'", values)
			return semisync{prefix, values}, err
		}
	}
	return semisync{}, nil
}

// show adds the rows of a SHOW statement to values.
func show(ctx context.Context, conn *sql.Conn, statement string, values map[string]string) error {
	rows, err := conn.QueryContext(ctx, statement)
	if err != nil {
		return err
	}
	defer rows.Close()
	for rows.Next() {
		var name string
		var value sql.NullString
		if err := rows.Scan(&name, &value); err != nil {
			return err
		}
		values[strings.ToLower(name)] = value.String
	}
	return rows.Err()
}

func (s semisync) value(name string) string { return s.values[s.prefix+name] }

// isAlone reports whether the server is committing without a replica. Its semisync status variable
// turns OFF when it starts doing so, and only returns to ON once a replica has every commit. We
// also check the number of connected replicas, because with wait_no_slave=OFF, MariaDB keeps the
// status ON with no replica at all.
func (s semisync) isAlone() bool { return s.value("status") == "OFF" || s.value("clients") == "0" }

var errCommitsAlone = errors.New("semisynchronous replication is on, but the server is committing without a replica; " +
	"if another server is the primary, connect to it; otherwise attach a replica, or make sure that no other server " +
	"accepts writes and turn semisynchronous replication off")

// refusal returns an error if recent writes may not have been replicated. The caller must read the
// state right after a write, and treat that write as failed if refusal returns an error.
func (s semisync) refusal() error {
	if s.isAlone() {
		return fmt.Errorf("%w: SET GLOBAL %senabled = OFF", errCommitsAlone, s.prefix)
	}
	return nil
}
