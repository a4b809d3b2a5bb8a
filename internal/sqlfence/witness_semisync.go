package sqlfence

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"
)

// A semisynchronous MySQL or MariaDB primary waits for a replica, but by default only for 10 s. It
// then falls back to acknowledging commits on its own. If the replica was promoted in the meantime,
// each of the two servers could give a different cluster its lease. We therefore fail writes on a
// primary that has lost its replicas.
//
// We accept a primary that has had no replica since it started, because that is what the promoted
// server looks like. Unfortunately, so does the old primary after a restart. Settings that allow
// the fallback therefore remain a risk, which the witness reports.
//
// We infer that there was a replica from the count of commits acknowledged by one. That count
// survives a demotion, so a server promoted for the second time looks like one that lost its
// replica. Only an operator can tell the difference, and reset the count.

// safeSemisyncTimeout is the shortest semisync timeout that we don't report as a risk. It gives an
// operator time to stop an old primary before it starts committing without a replica.
const safeSemisyncTimeout = 24 * time.Hour

// semisync is a primary's semisynchronous replication state. It is zero if the feature is off.
type semisync struct {
	prefix string            // prefix of the semisync variables' names, which varies by server
	values map[string]string // settings and status variables, by lowercase name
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

// errCommitsAlone is the error for a write on a primary that has lost its replica. It recommends
// FLUSH LOCAL to reset the count of replicated commits, because a plain FLUSH would be replicated
// and reset the replicas' counts too.
var errCommitsAlone = errors.New("the server has lost its semisynchronous replica or was promoted again, and is committing asynchronously; " +
	"if another server is the primary, connect to it; otherwise attach a replica, or make sure that no other server " +
	"accepts writes and run 'FLUSH LOCAL STATUS' on this one (MariaDB 11.5 and later: 'FLUSH LOCAL GLOBAL STATUS')")

// refusal returns an error if the primary has lost its replica, so that recent writes may not have
// been replicated. The caller must read the state right after a write, and treat that write as
// failed if refusal returns an error.
func (s semisync) refusal() error {
	hadReplica := s.value("yes_tx") != "0"
	if !hadReplica || !s.isAlone() {
		return nil
	}
	return errCommitsAlone
}

// risk describes the settings that allow the fallback to asynchronous commits, or returns "".
func (s semisync) risk() string {
	var changes []string
	timeout, err := strconv.ParseUint(s.value("timeout"), 10, 64)
	if err == nil && timeout < uint64(safeSemisyncTimeout.Milliseconds()) {
		changes = append(changes, fmt.Sprintf("raise %stimeout from %d to 4294967295", s.prefix, timeout))
	}
	for _, name := range []string{"wait_no_replica", "wait_no_slave"} {
		if s.value(name) == "OFF" {
			changes = append(changes, "set "+s.prefix+name+"=ON")
		}
	}
	// Put the advice to attach a replica first. Without a replica, the other recommended changes would
	// block all commits.
	if s.isAlone() {
		changes = append([]string{"attach a semisynchronous replica"}, changes...)
	}
	if len(changes) == 0 {
		return ""
	}
	return "semisynchronous replication falls back to commits without a replica, " +
		"and the fix makes every commit wait for one, including your application's; " + strings.Join(changes, ", and ")
}
