package sqltest

import (
	"context"
	"crypto/rand"
	"database/sql"
	"database/sql/driver"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
	"github.com/jackc/pgx/v5/stdlib"
)

var (
	postgres = database{dialect: distlock.Postgres, driver: "pgx"}
	mariadb  = database{dialect: distlock.MySQL, driver: "mysql"}
	lite     = database{dialect: distlock.SQLite, driver: "sqlite"}
)

// server returns the DSN in a variable of .ci/databases. It skips the test if there is none.
func server(t testing.TB, variable string) string {
	t.Helper()
	dsn := os.Getenv(variable)
	if dsn == "" && os.Getenv("DISTLOCK_TEST_DATABASES") == "all" {
		t.Fatalf("DISTLOCK_TEST_DATABASES asks for all servers, and %s is not set; see .ci/databases", variable)
	} else if dsn == "" {
		t.Skipf("%s is not set", variable)
	}
	return dsn
}

// mysqlWith returns dsn with more parameters.
func mysqlWith(dsn, parameters string) string {
	if strings.Contains(dsn, "?") {
		return dsn + "&" + parameters
	}
	return dsn + "?" + parameters
}

// isMariaDB tells the two servers of the dialect MySQL apart.
func isMariaDB(t *testing.T, db *sql.DB) bool {
	return number(t, db, "SELECT VERSION() LIKE '%MariaDB%'") == 1
}

// sharedMySQL returns the DSN of the shared MariaDB or MySQL, with more parameters.
func sharedMySQL(t *testing.T, parameters string) string {
	dsn := server(t, "DISTLOCK_TEST_MYSQL")
	if !isMariaDB(t, mariadb.openBy(t, dsn)) {
		parameters = strings.ReplaceAll(parameters, "tx_isolation", "transaction_isolation")
	}
	return mysqlWith(dsn, parameters)
}

// eachWitness runs test with a DSN of each database, and of PostgreSQL behind PgBouncer.
func eachWitness(t *testing.T, test func(t *testing.T, d database, dsn string)) {
	each(t, func(t *testing.T, d database) { test(t, d, d.dsn(t, "0")) })
	t.Run("pgbouncer", func(t *testing.T) {
		test(t, postgres, server(t, "DISTLOCK_TEST_PGBOUNCER")+" default_query_exec_mode=exec")
	})
}

// witness returns a SQLWitness with a pool of its own, and with a table that does not exist yet.
func (d database) witness(t testing.TB, dsn string) distlock.SQLWitness {
	t.Helper()
	db := d.openBy(t, dsn)
	return distlock.SQLWitness{DB: db, Dialect: d.dialect, Table: d.unique(t, db, "witness")}
}

// swap stores a record in the group "g", and returns the new version.
func swap(t testing.TB, w distlock.Witness, version string) string {
	t.Helper()
	next, swapped, err := w.Swap(t.Context(), "g", version, []byte("{}"))
	if err != nil || !swapped {
		t.Fatalf("Swap(%q) = %v, %v, want true, nil", version, swapped, err)
	}
	return next
}

// fails checks that Load and Swap return errors with all the given texts.
func fails(t *testing.T, w distlock.Witness, limit time.Duration, texts ...string) {
	t.Helper()
	for name, call := range map[string]func(context.Context) error{
		"Load": func(ctx context.Context) error { _, _, err := w.Load(ctx, "g"); return err },
		"Swap": func(ctx context.Context) error { _, _, err := w.Swap(ctx, "g", "", []byte("{}")); return err },
	} {
		ctx, cancel := context.WithTimeout(t.Context(), limit)
		err := call(ctx)
		cancel()
		if err == nil || slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(err.Error(), text) }) {
			t.Errorf("%s: %v; want an error with %q", name, err, texts)
		}
	}
}

func TestWitnessKeepsTheContract(t *testing.T) {
	eachWitness(t, func(t *testing.T, d database, dsn string) { distlocktest.CheckWitness(t, d.witness(t, dsn)) })
	for _, parameters := range []string{
		"charset=latin1", "charset=utf8mb3", "charset=utf8mb3&interpolateParams=true", "sql_mode=''",
		"sql_mode='ANSI,TRADITIONAL,ONLY_FULL_GROUP_BY,NO_BACKSLASH_ESCAPES'&interpolateParams=true",
		"sql_safe_updates=1", "completion_type=1", "tx_isolation='READ-UNCOMMITTED'", "tx_isolation='SERIALIZABLE'",
	} {
		t.Run("mariadb, "+parameters, func(t *testing.T) {
			distlocktest.CheckWitness(t, mariadb.witness(t, sharedMySQL(t, parameters)))
		})
	}
	t.Run("postgres, serializable", func(t *testing.T) {
		t.Setenv("PGOPTIONS", "-c default_transaction_isolation=serializable")
		distlocktest.CheckWitness(t, postgres.witness(t, server(t, "DISTLOCK_TEST_POSTGRES")))
	})
}

func TestWitnessVersionsDoNotRepeatAfterADeletion(t *testing.T) {
	eachWitness(t, func(t *testing.T, d database, dsn string) {
		w := d.witness(t, dsn)
		old := []string{swap(t, w, "")}
		for _, deletion := range []string{"DELETE FROM %s WHERE group_name = 'g'", "DROP TABLE %s"} {
			exec(t, w.DB, fmt.Sprintf(deletion, w.Table))
			refusesOld := func() {
				for _, version := range old {
					if _, swapped, err := w.Swap(t.Context(), "g", version, []byte("{}")); swapped || err != nil {
						t.Errorf("after %q, Swap of an old version = %v, %v, want false, nil", deletion, swapped, err)
					}
				}
			}
			refusesOld()
			if record, version, err := w.Load(t.Context(), "g"); record != nil || version != "" || err != nil {
				t.Errorf("after %q, Load() = %q, %q, %v, want no record", deletion, record, version, err)
			}
			next := swap(t, w, "")
			refusesOld()
			old = append(old, next)
		}
	})
}

// Many processes start at once, each with its own pool, and none finds a table.
func TestWitnessFirstUseAtOnce(t *testing.T) {
	eachWitness(t, func(t *testing.T, d database, dsn string) {
		var pools []*sql.DB
		for range 10 {
			pools = append(pools, d.openBy(t, dsn))
		}
		for range 6 {
			table := d.unique(t, pools[0], "witness")
			var all sync.WaitGroup
			var winners atomic.Int32
			start := make(chan struct{})
			for i, db := range pools {
				all.Go(func() { // ends with the calls
					w := distlock.SQLWitness{DB: db, Dialect: d.dialect, Table: table}
					<-start
					if i%2 == 0 {
						_, _, err := w.Load(t.Context(), "g")
						wants(t, "Load", err, nil)
					}
					_, swapped, err := w.Swap(t.Context(), "g", "", []byte("{}"))
					wants(t, "Swap", err, nil)
					if swapped {
						winners.Add(1)
					}
				})
			}
			close(start)
			all.Wait()
			if winners.Load() != 1 {
				t.Errorf("%d processes have stored the first record", winners.Load())
			}
		}
	})
}

func TestWitnessTableMayBeAReservedWord(t *testing.T) {
	eachWitness(t, func(t *testing.T, d database, dsn string) {
		w := distlock.SQLWitness{DB: d.openBy(t, dsn), Dialect: d.dialect, Table: "group"}
		swap(t, w, swap(t, w, ""))
		exec(t, w.DB, "DROP TABLE "+map[bool]string{true: "`group`", false: `"group"`}[d.dialect == distlock.MySQL])
	})
}

func TestWitnessWithoutTheRightToCreateItsTable(t *testing.T) {
	const advice = "SQLWitness.TableSQL"
	t.Run("postgres", func(t *testing.T) {
		dsn := server(t, "DISTLOCK_TEST_POSTGRES")
		owner, name := postgres.openBy(t, dsn), "witness_"+strings.ToLower(rand.Text()[:8])
		exec(t, owner, fmt.Sprintf("CREATE ROLE %s; CREATE SCHEMA %[1]s; GRANT USAGE ON SCHEMA %[1]s TO %[1]s", name))
		t.Cleanup(func() { owner.Exec(fmt.Sprintf("DROP SCHEMA %s CASCADE; DROP ROLE %[1]s", name)) })
		t.Setenv("PGOPTIONS", "-c role="+name)
		w := distlock.SQLWitness{DB: postgres.openBy(t, dsn), Dialect: distlock.Postgres, Table: name + ".witness"}
		fails(t, w, time.Minute, "the table is missing", "permission denied for schema", advice)
		statement, err := w.TableSQL()
		wants(t, "TableSQL", err, nil)
		exec(t, owner, statement)
		fails(t, w, time.Minute, "permission denied for table", "grant SELECT, INSERT and UPDATE")
		exec(t, owner, "GRANT SELECT, INSERT, UPDATE ON "+w.Table+" TO "+name)
		distlocktest.CheckWitness(t, w)
	})
	t.Run("mariadb", func(t *testing.T) { // the test server checks no rights
		db := mariadb.openBy(t, server(t, "DISTLOCK_TEST_MYSQL"))
		_, _, err := distlock.SQLWitness{DB: db, Dialect: distlock.MySQL, Table: "no_database.never_created"}.Load(t.Context(), "g")
		if err == nil || !strings.Contains(err.Error(), advice) {
			t.Errorf("Load: %v; want an error with %q", err, advice)
		}
	})
	t.Run("sqlite", func(t *testing.T) {
		db := lite.openBy(t, "file:"+filepath.Join(t.TempDir(), "test.db")+"?_pragma=query_only(1)")
		fails(t, distlock.SQLWitness{DB: db, Dialect: distlock.SQLite}, time.Minute, "the table is missing", "readonly", advice)
	})
}

func TestWitnessWithAWrongDialectOrTable(t *testing.T) {
	each(t, func(t *testing.T, d database) {
		w := d.witness(t, d.dsn(t, "0"))
		for _, other := range []distlock.Dialect{distlock.Postgres, distlock.MySQL, distlock.SQLite} {
			if other == d.dialect {
				continue
			}
			wrong := w
			wrong.Dialect = other
			if _, _, err := wrong.Load(t.Context(), "g"); err == nil || !strings.Contains(err.Error(), fmt.Sprintf("Dialect %q", other)) {
				t.Errorf("Load() with Dialect %q = %v, want an error that names the dialect", other, err)
			}
		}
		w.Table = d.guard(t, w.DB).Table
		fails(t, w, time.Minute, w.Table, "column")
	})
}

func TestWitnessNamesAnExhaustedPool(t *testing.T) {
	eachWitness(t, func(t *testing.T, d database, dsn string) {
		w := d.witness(t, dsn)
		w.DB.SetMaxOpenConns(1)
		version := swap(t, w, "") // one connection is enough, also to create the table
		conn, err := w.DB.Conn(t.Context())
		wants(t, "the application's connection", err, nil)
		fails(t, w, 50*time.Millisecond, "connection pool is exhausted", "1 of 1 connections", "a *sql.DB of its own")
		conn.Close()
		swap(t, w, version)
	})
}

// An operator's open transaction blocks the row. The call ends with its context.
func TestWitnessDoesNotBlameThePoolForASlowDatabase(t *testing.T) {
	eachWitness(t, func(t *testing.T, d database, dsn string) {
		w := d.witness(t, dsn)
		w.DB.SetMaxOpenConns(1)
		version := swap(t, w, "")
		exec(t, begin(t, d.openBy(t, dsn), sql.LevelDefault), "UPDATE "+w.Table+" SET record = '[]'")
		ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
		defer cancel()
		_, _, err := w.Swap(ctx, "g", version, []byte("{}"))
		wants(t, "Swap", err, context.DeadlineExceeded)
		if strings.Contains(fmt.Sprint(err), "pool") {
			t.Errorf("the error blames the pool: %v", err)
		}
	})
}

func TestWitnessReadsOnlyCommittedRecords(t *testing.T) {
	w := mariadb.witness(t, sharedMySQL(t, "tx_isolation='READ-UNCOMMITTED'"))
	swap(t, w, "")
	exec(t, begin(t, w.DB, sql.LevelDefault), "UPDATE "+w.Table+" SET record = '[]'")
	ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	if record, _, _ := w.Load(ctx, "g"); string(record) == "[]" {
		t.Error("Load returns a record that is not committed")
	}
}

func TestWitnessRefusesUnsafeConnections(t *testing.T) {
	t.Run("sqlite in memory", func(t *testing.T) {
		for _, dsn := range []string{":memory:", "file:shared?mode=memory&cache=shared", ""} {
			fails(t, distlock.SQLWitness{DB: lite.openBy(t, dsn), Dialect: distlock.SQLite}, time.Minute, "use a file")
		}
	})
	t.Run("no autocommit", func(t *testing.T) {
		fails(t, mariadb.witness(t, sharedMySQL(t, "autocommit=0")), time.Minute, "autocommit=1")
	})
}

// movingDSN is the address of a database that can move to another server, as in a failover.
type movingDSN struct {
	atomic.Value
	driver driver.Driver
}

func (m *movingDSN) Connect(context.Context) (driver.Conn, error) {
	return m.Driver().Open(m.Load().(string))
}

func (m *movingDSN) Driver() driver.Driver { return m.driver }

func TestWitnessRefusesAStandbyAndFollowsAFailover(t *testing.T) {
	primary, address := server(t, "DISTLOCK_TEST_POSTGRES"), &movingDSN{driver: stdlib.GetDefaultDriver()}
	address.Store(server(t, "DISTLOCK_TEST_STANDBY"))
	w := postgres.witness(t, primary)
	onStandby := distlock.SQLWitness{DB: sql.OpenDB(address), Dialect: w.Dialect, Table: w.Table}
	defer onStandby.DB.Close()
	fails(t, onStandby, time.Minute, "connect to the primary") // without the table
	version := swap(t, w, "")
	eventually(t, "the standby has the row", func() bool {
		return onStandby.DB.QueryRowContext(t.Context(), "SELECT version FROM "+w.Table).Scan(new(string)) == nil
	})
	fails(t, onStandby, time.Minute, "connect to the primary")
	address.Store(primary)
	swap(t, onStandby, version)
}

// eventually polls until done returns true, for at most a minute.
func eventually(t *testing.T, what string, done func() bool) {
	t.Helper()
	for began := time.Now(); !done(); time.Sleep(20 * time.Millisecond) {
		if time.Since(began) > time.Minute {
			t.Fatalf("not within a minute: %s", what)
		}
	}
}

// By default pgx prepares statements in a session, which PgBouncer shares between its clients.
func TestWitnessExplainsPreparedStatementsBehindPgBouncer(t *testing.T) {
	dsn := server(t, "DISTLOCK_TEST_PGBOUNCER")
	w := postgres.witness(t, dsn)
	for range 10 { // more clients than PgBouncer has connections
		w.DB = postgres.openBy(t, dsn)
		if _, _, err := w.Load(t.Context(), "g"); err != nil {
			if !strings.Contains(err.Error(), "default_query_exec_mode=exec") {
				t.Errorf("the error has no advice: %v", err)
			}
			return
		}
	}
	t.Skip("this PgBouncer keeps track of prepared statements")
}

// alternating sends each call to the next of two witnesses.
type alternating struct {
	witnesses [2]distlock.SQLWitness
	calls     atomic.Int64
}

func (a *alternating) Load(ctx context.Context, group string) ([]byte, string, error) {
	return a.witnesses[a.calls.Add(1)%2].Load(ctx, group)
}

func (a *alternating) Swap(ctx context.Context, group, version string, record []byte) (string, bool, error) {
	return a.witnesses[a.calls.Add(1)%2].Swap(ctx, group, version, record)
}

func TestGaleraWitness(t *testing.T) {
	if os.Getenv("DISTLOCK_TEST_GALERA2") == "" {
		t.Skip("the test needs two Galera nodes: run it under .ci/databases galera")
	}
	at := func(node, parameters string) distlock.SQLWitness {
		return mariadb.witness(t, os.Getenv("DISTLOCK_TEST_GALERA"+node)+parameters)
	}
	fails(t, at("1", ""), time.Minute, "wsrep_sync_wait=7")
	fails(t, at("1", "?wsrep_sync_wait=1"), time.Minute, "wsrep_sync_wait=7")
	one, two := at("1", "?wsrep_sync_wait=7"), at("2", "?wsrep_sync_wait=7")
	two.Table = one.Table
	for range 5 {
		distlocktest.CheckWitness(t, &alternating{witnesses: [2]distlock.SQLWitness{one, two}})
	}

	large := mariadb.unique(t, one.DB, "large")
	exec(t, one.DB, "CREATE TABLE "+large+" (id INT PRIMARY KEY, n INT)")
	exec(t, one.DB, "INSERT INTO "+large+" SELECT seq, 0 FROM seq_1_to_50000")
	version := ""
	for range 5 {
		exec(t, two.DB, "UPDATE "+large+" SET n = n + 1") // keeps the first node behind
		version = swap(t, two, version)
		if _, got, err := one.Load(t.Context(), "g"); got != version || err != nil {
			t.Errorf("the other node has the version %q, %v; want %q", got, err, version)
		}
	}

	exec(t, two.DB, "SET GLOBAL read_only = 1") // only here: no other package uses this server
	defer exec(t, two.DB, "SET GLOBAL read_only = 0")
	fails(t, two, time.Minute, "connect to the primary")
}
