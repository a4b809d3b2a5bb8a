package sqlfence

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
)

// A flaw is a state of a server or a connection in which a read may return an old record, or a
// write may not last.
type flaw struct {
	condition string // in SQL; true if the server has the flaw
	err       error
}

var (
	errReplica = errors.New("the server is read-only, like a replica, so its record may be stale; connect to the primary")

	postgresStandby = flaw{"pg_is_in_recovery()", errReplica}

	// The value is compared as text, because it is 0 or 1 in MySQL, and a word from MariaDB 12 on.
	// MySQL's super_read_only implies read_only.
	mysqlReadOnly = flaw{"CAST(@@global.read_only AS CHAR) NOT IN ('0', 'OFF')", errReplica}

	// The readers of Amazon Aurora are marked by this variable.
	innodbReadOnly = flaw{"@@global.innodb_read_only", errReplica}

	noAutocommit = flaw{
		"NOT @@session.autocommit",
		errors.New("the connection does not commit its writes; set autocommit=1 in the DSN"),
	}

	// With these three bits, a node catches up before each SELECT, UPDATE and INSERT.
	galeraMayLag = flaw{
		"@@session.wsrep_on AND (@@session.wsrep_sync_wait & 7) <> 7",
		errors.New("this Galera node may return a stale record; set wsrep_sync_wait=7 in the DSN"),
	}

	sqliteInMemory = flaw{
		"(SELECT file FROM pragma_database_list WHERE name = 'main') = ''",
		errors.New("the database is in memory or temporary, so other processes cannot see it; use a file"),
	}
)

// server runs the statements of one call of a Witness. A router, such as ProxySQL, MaxScale or
// Pgpool, may send each statement of one connection to another machine. So a read has the checks
// for flaws in its own statement.
type server struct {
	conn    *sql.Conn
	dialect string
	flaws   []flaw // those that this kind of server can have

	hasSemisync bool // its software has semisynchronous replication, which may be off
}

func newServer(ctx context.Context, conn *sql.Conn, dialect string) (server, error) {
	switch dialect {
	case Postgres:
		return server{conn: conn, dialect: dialect, flaws: []flaw{postgresStandby}}, nil
	case SQLite:
		return server{conn: conn, dialect: dialect, flaws: []flaw{sqliteInMemory}}, nil
	}
	// A SELECT fails if it names a variable that the server lacks. SHOW only tells whether the
	// software has these variables, because their values may be those of another machine.
	const optional = "SHOW VARIABLES WHERE Variable_name = 'wsrep_sync_wait' OR Variable_name LIKE 'rpl_semi_sync%enabled'"
	variables := map[string]string{}
	if err := show(ctx, conn, optional, variables); err != nil {
		return server{}, err
	}
	s := server{conn: conn, dialect: dialect, flaws: []flaw{mysqlReadOnly, innodbReadOnly, noAutocommit}}
	for name := range variables {
		if name == "wsrep_sync_wait" {
			s.flaws = append(s.flaws, galeraMayLag)
		} else {
			s.hasSemisync = true
		}
	}
	return s, nil
}

// read runs a SELECT that returns one row, and fails if the machine that has run it has a flaw.
// rest is the statement after a first column, so it is empty or begins with a comma.
func (s server) read(ctx context.Context, rest string, args []any, into ...any) error {
	query := "SELECT CASE"
	for i, f := range s.flaws {
		query += fmt.Sprintf(" WHEN %s THEN %d", f.condition, i)
	}
	query += " ELSE -1 END" + rest
	switch s.dialect {
	case Postgres: // the comment makes Pgpool choose the primary
		query = "/*NO LOAD BALANCE*/ " + query
	case MySQL:
		// Routers send a read with this clause to the primary. The lock also keeps the read from
		// seeing a write that is not committed.
		query += " FOR UPDATE"
	}
	var found int
	if err := s.conn.QueryRowContext(ctx, query, args...).Scan(append([]any{&found}, into...)...); err != nil {
		return err
	}
	if found >= 0 && found < len(s.flaws) {
		return s.flaws[found].err
	}
	return nil
}

// checkBeforeWrite fails if the machine that gets the writes has a flaw.
//
// The check is not part of the write, because a replica of MySQL may run the text of a write again.
// It would find itself read-only, and skip the write. If a failover comes between the check and the
// write, a read-only server refuses the write itself, unless the account may override read_only.
func (s server) checkBeforeWrite(ctx context.Context) error {
	if s.dialect == Postgres { // a standby refuses the writes of every account
		return nil
	}
	return s.read(ctx, "", nil)
}
