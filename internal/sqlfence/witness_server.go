package sqlfence

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"time"

	"github.com/godistlock/distlock/internal/base"
)

// An unsafeCondition is a server or connection state in which a read may return a stale record, or
// a write may be lost.
type unsafeCondition struct {
	condition string // a SQL expression that is true in that state
	err       error
}

var (
	errReplica = errors.New("the server is read-only, like a replica, so its record may be stale; connect to the primary")

	postgresStandby = unsafeCondition{"pg_is_in_recovery()", errReplica}

	// mysqlReadOnly detects a read-only MySQL server. It compares read_only as text, because the value
	// is 0 or 1 in MySQL but a word in MariaDB 12 and later. There's no need to check super_read_only,
	// which implies read_only.
	mysqlReadOnly = unsafeCondition{"CAST(@@global.read_only AS CHAR) NOT IN ('0', 'OFF')", errReplica}

	// innodbReadOnly detects Amazon Aurora's readers, which set this variable.
	innodbReadOnly = unsafeCondition{"@@global.innodb_read_only", errReplica}

	noAutocommit = unsafeCondition{
		"NOT @@session.autocommit",
		errors.New("the connection does not commit its writes; set autocommit=1 in the DSN"),
	}

	// galeraMayLag detects a Galera session that could see stale data. To be safe, wsrep_sync_wait
	// must include the three bits that make a node catch up before each SELECT, UPDATE and INSERT.
	galeraMayLag = unsafeCondition{
		"@@session.wsrep_on AND (@@session.wsrep_sync_wait & 7) <> 7",
		errors.New("this Galera node may return a stale record; set wsrep_sync_wait=7 in the DSN"),
	}

	sqliteInMemory = unsafeCondition{
		"(SELECT file FROM pragma_database_list WHERE name = 'main') = ''",
		errors.New("the database is in memory or temporary, so other processes cannot see it; use a file"),
	}
)

// server runs the statements for one Witness call. A router such as ProxySQL, MaxScale or Pgpool
// may send each statement on a connection to a different machine, so every read includes the checks
// for unsafe conditions in the same statement.
type server struct {
	conn             *sql.Conn
	dialect          string
	unsafeConditions []unsafeCondition // the conditions that reads must check for

	hasSemisync bool // the server supports semisynchronous replication, even if it is off
}

func newServer(ctx context.Context, conn *sql.Conn, dialect string) (server, error) {
	switch dialect {
	case Postgres:
		return server{conn: conn, dialect: dialect, unsafeConditions: []unsafeCondition{postgresStandby}}, nil
	case SQLite:
		return server{conn: conn, dialect: dialect, unsafeConditions: []unsafeCondition{sqliteInMemory}}, nil
	}
	// A SELECT fails if it references a variable that the server lacks, so find out which variables
	// exist. Ignore their values, because a router may have sent the SHOW to a different machine.
	const optional = "SHOW VARIABLES WHERE Variable_name = 'wsrep_sync_wait' OR Variable_name LIKE 'rpl_semi_sync%enabled'"
	variables := map[string]string{}
	if err := show(ctx, conn, optional, variables); err != nil {
		return server{}, err
	}
	s := server{conn: conn, dialect: dialect, unsafeConditions: []unsafeCondition{mysqlReadOnly, innodbReadOnly, noAutocommit}}
	for name := range variables {
		if name == "wsrep_sync_wait" {
			s.unsafeConditions = append(s.unsafeConditions, galeraMayLag)
		} else {
			s.hasSemisync = true
		}
	}
	return s, nil
}

// read runs a SELECT that returns one row, and fails if the machine that ran the query is in an
// unsafe condition. It builds a column that performs this check and one with the machine's time,
// and appends the caller's SQL, which must be empty or begin with a comma.
func (s server) read(ctx context.Context, rest string, args []any, into ...any) error {
	query := "SELECT CASE"
	for i, f := range s.unsafeConditions {
		query += fmt.Sprintf(" WHEN %s THEN %d", f.condition, i)
	}
	query += " ELSE -1 END, " + Table{dialect: s.dialect}.now() + rest
	switch s.dialect {
	// The SQL comment makes Pgpool send the query to the primary.
	case Postgres:
		query = "/*NO LOAD BALANCE*/ " + query
	case MySQL:
		// Routers send locking reads to the primary. The lock also keeps the read from seeing an
		// uncommitted write.
		query += " FOR UPDATE"
	}
	var found int
	var now int64
	if err := s.conn.QueryRowContext(ctx, query, args...).Scan(append([]any{&found, &now}, into...)...); err != nil {
		return err
	}
	if found >= 0 && found < len(s.unsafeConditions) {
		return s.unsafeConditions[found].err
	}
	base.ReportTime(ctx, time.UnixMilli(now), time.Millisecond)
	return nil
}

// checkBeforeWrite fails if the machine that receives writes is in an unsafe condition.
//
// The check is a separate statement because a MySQL replica may re-execute the write's SQL. It
// would find itself read-only and skip the write. If a failover happens between the check and the
// write, a read-only server rejects the write itself, unless the account can override read_only.
func (s server) checkBeforeWrite(ctx context.Context) error {
	// PostgreSQL needs no check, because a standby rejects writes from every account.
	if s.dialect == Postgres {
		return nil
	}
	return s.read(ctx, "", nil)
}
