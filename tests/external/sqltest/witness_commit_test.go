package sqltest

import (
	"database/sql"
	"fmt"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/go-sql-driver/mysql"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/base"
)

// The tests in this file have servers that acknowledge commits which no replica has.

// rewrite replaces the record of the group "g", and returns the risk that the witness reports.
func rewrite(t *testing.T, w distlock.Witness) (risk string, err error) {
	ctx := base.WithRiskReport(t.Context(), func(r string) { risk = r })
	_, version, err := w.Load(ctx, "g")
	wants(t, "Load", err, nil)
	_, swapped, err := w.Swap(ctx, "g", version, []byte("{}"))
	if swapped != (err == nil) {
		t.Errorf("Swap() = %v, %v, want either true or an error", swapped, err)
	}
	return risk, err
}

// reports checks that a write succeeds with a risk that has text, or with none if text is "".
func reports(t *testing.T, w distlock.Witness, text string) {
	t.Helper()
	risk, err := rewrite(t, w)
	if err != nil || !strings.Contains(risk, text) || (risk == "") != (text == "") {
		t.Errorf("the write has the risk %q and the error %v; want the risk %q", risk, err, text)
	}
}

func TestWitnessWaitsForTheStandbyWithAnySynchronousCommit(t *testing.T) {
	t.Parallel()
	dsn, admin := newOwnPostgres(t).primary("--synchronous_standby_names=gone", "--synchronous_commit=local")
	w := distlock.SQLWitness{DB: admin, Dialect: distlock.Postgres}
	for _, driver := range postgresDrivers {
		for _, level := range []string{"off", "local"} { // the first write inserts, and the others update
			_, version, err := w.Load(t.Context(), "g")
			wants(t, "Load", err, nil)
			early := through(t, w, driver, dsn+" synchronous_commit="+level)
			result := swapInBackground(t.Context(), early, version, time.Minute)
			exec(t, admin, "SELECT pg_cancel_backend($1)", awaitWaitingCommit(t, admin))
			wants(t, "Swap", <-result, nil)

			var after string
			if err := early.DB.QueryRowContext(t.Context(), "SHOW synchronous_commit").Scan(&after); after != level {
				t.Errorf("the session is left with %q, %v; want %q", after, err, level)
			}
		}
	}
}

func TestWitnessNamesSynchronousCommitIfItMayNotSetIt(t *testing.T) {
	t.Parallel()
	dsn, admin := newOwnPostgres(t).primary("--synchronous_commit=off")
	exec(t, admin, "CREATE ROLE shop; GRANT ALL ON SCHEMA public TO shop")
	dsn += " options=--role=shop"
	w := through(t, distlock.SQLWitness{Dialect: distlock.Postgres}, "pgx", dsn)
	reports(t, w, "")
	exec(t, admin, "REVOKE EXECUTE ON FUNCTION set_config FROM PUBLIC")
	reports(t, w, "synchronous_commit=on")
	reports(t, through(t, w, "pgx", dsn+" synchronous_commit=on"), "")
}

// semisyncPair is a primary of MariaDB or MySQL and its replica. Both wait for a replica when they
// are the primary, as is usual with automatic failover.
type semisyncPair struct {
	primaryDSN, replicaDSN string
	primary, replica       *sql.DB
	words                  *strings.Replacer // from those of MySQL to those of the servers
}

func newSemisyncPair(t *testing.T) semisyncPair {
	p := semisyncPair{primaryDSN: server(t, "DISTLOCK_TEST_PAIR1"), replicaDSN: server(t, "DISTLOCK_TEST_PAIR2")}
	p.primary, p.replica = mariadb.openBy(t, p.primaryDSN), mariadb.openBy(t, p.replicaDSN)
	p.words = strings.NewReplacer()
	if isMariaDB(t, p.primary) {
		p.words = strings.NewReplacer("BINARY LOGS AND GTIDS", "MASTER", "REPLICATION SOURCE", "MASTER",
			"SOURCE", "MASTER", "source", "master", "replica", "slave")
	}
	p.connect(t)
	return p
}

// connect lets the replica follow the primary from the start of its log.
func (p semisyncPair) connect(t *testing.T) {
	p.set(t, p.replica, "source_enabled = OFF")
	p.set(t, p.replica, "replica_enabled = ON")
	p.set(t, p.primary, "source_enabled = ON")
	exec(t, p.replica, p.words.Replace(fmt.Sprint(
		"CHANGE REPLICATION SOURCE TO SOURCE_HOST = '127.0.0.1', SOURCE_USER = 'root', SOURCE_PORT = ", number(t, p.primary, "SELECT @@port"))))
	p.attach(t)
}

func (p semisyncPair) set(t *testing.T, db *sql.DB, assignment string) {
	t.Helper()
	exec(t, db, p.words.Replace("SET GLOBAL rpl_semi_sync_"+assignment))
}

// attach starts the replication, and waits until the replica has caught up.
func (p semisyncPair) attach(t *testing.T) {
	exec(t, p.replica, "START REPLICA")
	status := func(name string) (value string) {
		query := p.words.Replace("SHOW GLOBAL STATUS LIKE 'Rpl_semi_sync_source_" + name + "'")
		wants(t, query, p.primary.QueryRowContext(t.Context(), query).Scan(&name, &value), nil)
		return value
	}
	eventually(t, "the replica is attached", func() bool { return status("clients") == "1" && status("status") == "ON" })
}

// promote makes the replica a primary, after it has applied all that it has received.
func (p semisyncPair) promote(t *testing.T) {
	exec(t, p.replica, "STOP REPLICA IO_THREAD")
	eventually(t, "the replica has applied its log", func() bool {
		return number(t, p.replica, "SELECT COUNT(*) FROM information_schema.processlist WHERE state LIKE '%has read all relay log%'") == 1
	})
	exec(t, p.replica, "STOP REPLICA")
	p.set(t, p.replica, "source_timeout = 100")
	p.set(t, p.replica, "source_enabled = ON")
}

// The steps share the two servers, and each one needs the state that the one before has left.
func TestWitnessOnSemisynchronousReplication(t *testing.T) {
	t.Parallel()
	p := newSemisyncPair(t)
	w := distlock.SQLWitness{DB: p.primary, Dialect: distlock.MySQL}
	t.Run("settings", func(t *testing.T) {
		reports(t, w, p.words.Replace("rpl_semi_sync_source_timeout from 10000"))
		p.set(t, p.primary, "source_timeout = 4294967295")
		reports(t, w, "")
		p.set(t, p.primary, "source_wait_no_replica = OFF")
		reports(t, w, p.words.Replace("rpl_semi_sync_source_wait_no_replica=ON"))
	})
	if isMariaDB(t, p.primary) { // MySQL has no such mode
		t.Run("sql_mode ORACLE", func(t *testing.T) {
			oracle := through(t, w, "mysql", p.primaryDSN+"?sql_mode='ORACLE,EMPTY_STRING_IS_NULL'")
			oracle.Table = "oracle_witness"
			for range 2 { // the first write inserts, and the second updates
				reports(t, oracle, "rpl_semi_sync_master_wait_no_slave=ON")
			}
		})
	}
	t.Run("read-only replica", func(t *testing.T) {
		exec(t, p.replica, "SET GLOBAL read_only = 1")
		defer exec(t, p.replica, "SET GLOBAL read_only = 0")
		fails(t, through(t, w, "mysql", p.replicaDSN), time.Minute, "connect to the primary")
	})
	p.set(t, p.primary, "source_timeout = 1000")
	for _, waits := range []string{"OFF", "ON"} {
		t.Run("lost replica, waiting "+waits, func(t *testing.T) {
			p.set(t, p.primary, "source_wait_no_replica = "+waits)
			exec(t, p.replica, "STOP REPLICA")
			if _, err := rewrite(t, w); !strings.Contains(fmt.Sprint(err), "has lost its semisynchronous replica") {
				t.Errorf("unreplicated write: got %v, want an error about the lost replica", err)
			}
			p.attach(t)
			eventually(t, "writes succeed again", func() bool {
				_, err := rewrite(t, w)
				return err == nil
			})
		})
	}
	t.Run("failover", func(t *testing.T) { p.failOver(t, w) })
	t.Run("second promotion", func(t *testing.T) { p.failBack(t, w) })
}

// One zone has two voters and the primary, which falls back and keeps running. The other has the
// third voter and the replica.
func (p semisyncPair) failOver(t *testing.T, w distlock.SQLWitness) {
	address := &movingDSN{driver: mysql.MySQLDriver{}}
	address.Store(p.primaryDSN)
	secondZone := distlock.SQLWitness{DB: sql.OpenDB(address), Dialect: w.Dialect}
	t.Cleanup(func() { secondZone.DB.Close() })
	secondZone.DB.SetMaxIdleConns(0) // so that it follows the failover at once
	c := clusterWith(t, w, w, secondZone)
	eventually(t, "the dashboard names the setting", func() bool {
		page := httptest.NewRecorder()
		c.Member(2).Handler().ServeHTTP(page, httptest.NewRequest("GET", "http://127.0.0.1/overview", nil))
		return strings.Contains(page.Body.String(), p.words.Replace("raise rpl_semi_sync_source_timeout"))
	})
	keepsOneHolder(t, c, func() {
		p.promote(t)
		address.Store(p.replicaDSN)
	})
}

// The first primary follows the second one without a restart, and is promoted again. It then looks
// like a primary that has lost its replica, until an operator follows the advice of the error.
func (p semisyncPair) failBack(t *testing.T, w distlock.SQLWitness) {
	const forgetLog = "RESET BINARY LOGS AND GTIDS" // the servers have written different records
	reversed := semisyncPair{primary: p.replica, replica: p.primary, words: p.words}
	exec(t, reversed.primary, p.words.Replace(forgetLog))
	reversed.connect(t)
	reversed.promote(t)

	_, err := rewrite(t, w)
	advice := regexp.MustCompile(`FLUSH [A-Z ]+`).FindAllString(fmt.Sprint(err), -1)
	if len(advice) != 2 {
		t.Fatalf("want an error with a statement for older and for newer servers; got %v", err)
	}
	isNewer := number(t, w.DB, "SELECT 0 /*M!110500 + 1 */") == 1 // MariaDB 11.5 runs the comment
	if isNewer {
		exec(t, w.DB, advice[1])
	} else {
		exec(t, w.DB, advice[0])
	}
	reports(t, w, "attach a semisynchronous replica")
}
