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

// A semisynchronous primary of MySQL or MariaDB waits for a replica, but by default only for 10 s.
// Then it falls back, and acknowledges commits alone. If the replica has been promoted meanwhile,
// each of the two servers would give a cluster its lease. So a write fails on a primary that has
// lost its replicas.
//
// A primary that has had no replica since its start is accepted, because that is the state of the
// promoted server. An old primary looks the same after a restart. So the settings that allow the
// fallback remain a risk, which the witness reports.
//
// The sign of an earlier replica is the count of acknowledged commits, which outlasts a demotion.
// So a server that is promoted for the second time looks like one that has lost its replica. Only
// an operator knows the difference, and can reset the count.

// safeSemisyncTimeout is long enough for an operator to stop an old primary.
const safeSemisyncTimeout = 24 * time.Hour

// semisync is the state of semisynchronous replication on a primary. It is zero if that is off.
type semisync struct {
	prefix string            // how the names in values begin on this server
	values map[string]string // the settings and the status, by their names in lower case
}

// readSemisync uses a transaction, because a router may otherwise send SHOW to a replica. The
// transaction locks nothing. It is no sql.Tx, whose end would ignore ctx.
func readSemisync(ctx context.Context, conn *sql.Conn) (_ semisync, err error) {
	// With MariaDB's sql_mode=ORACLE, BEGIN would open a block of statements.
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
	// MariaDB and the older plugin of MySQL have the second prefix.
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

// isAlone reports whether the server commits without a replica. The status returns to ON only when
// a replica has all commits. With wait_no_slave=OFF, MariaDB keeps it ON without any replica.
func (s semisync) isAlone() bool { return s.value("status") == "OFF" || s.value("clients") == "0" }

// errCommitsAlone advises LOCAL, because replicas would otherwise reset their counts too.
var errCommitsAlone = errors.New("the server has lost its semisynchronous replica or was promoted again, and is committing asynchronously; " +
	"if another server is the primary, connect to it; otherwise attach a replica, or make sure that no other server " +
	"accepts writes and run 'FLUSH LOCAL STATUS' on this one (MariaDB 11.5 and later: 'FLUSH LOCAL GLOBAL STATUS')")

// refusal returns an error if a write that has ended before s was read must not count.
func (s semisync) refusal() error {
	hadReplica := s.value("yes_tx") != "0"
	if !hadReplica || !s.isAlone() {
		return nil
	}
	return errCommitsAlone
}

// risk names the settings that allow the fallback, or returns "".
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
	if s.isAlone() { // first, because the other changes would block all commits
		changes = append([]string{"attach a semisynchronous replica"}, changes...)
	}
	if len(changes) == 0 {
		return ""
	}
	return "semisynchronous replication falls back to commits without a replica, " +
		"and the fix makes every commit wait for one, including your application's; " + strings.Join(changes, ", and ")
}
