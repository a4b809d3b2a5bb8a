package sqltest

import (
	"bytes"
	"context"
	"database/sql"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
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
	t.Run("default settings", func(t *testing.T) { reports(t, w, "") })
	if isMariaDB(t, p.primary) { // MySQL has no such mode
		t.Run("sql_mode ORACLE", func(t *testing.T) {
			oracle := through(t, w, "mysql", p.primaryDSN+"?sql_mode='ORACLE,EMPTY_STRING_IS_NULL'")
			oracle.Table = "oracle_witness"
			for range 2 { // the first write inserts, and the second updates
				reports(t, oracle, "")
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
			refusesWrites(t, w)
			p.attach(t)
			eventually(t, "writes succeed again", func() bool {
				_, err := rewrite(t, w)
				return err == nil
			})
		})
	}
	t.Run("pause", func(t *testing.T) { p.pauseAndResume(t, w) })
	t.Run("rollout", func(t *testing.T) { p.rollOut(t, w) })
	t.Run("failover", func(t *testing.T) { p.failOver(t, w) })
	t.Run("second promotion", func(t *testing.T) { p.failBack(t, w) })
}

const commitsAlone = "committing without a replica"

// refusesWrites checks that every kind of Swap fails for lack of a replica, even one that would
// have been rejected. The real write comes first, because MySQL only then notices the loss.
func refusesWrites(t *testing.T, w distlock.Witness) {
	t.Helper()
	_, current, err := w.Load(t.Context(), "g")
	wants(t, "Load", err, nil)
	for _, version := range []string{current, "outdated", ""} {
		if _, _, err := w.Swap(t.Context(), "g", version, []byte("{}")); !strings.Contains(fmt.Sprint(err), commitsAlone) {
			t.Errorf("Swap of version %q: got %v, want an error with %q", version, err, commitsAlone)
		}
	}
}

// Locking pauses without a replica, and resumes after either cure.
func (p semisyncPair) pauseAndResume(t *testing.T, w distlock.SQLWitness) {
	w.Table = "pause_witness"
	c := startWith(t, w, "a", newLog(t), slog.LevelWarn)
	held := acquire(t, c, "k")
	for _, cure := range []func(){func() { p.attach(t) }, func() { p.set(t, p.primary, "source_enabled = OFF") }} {
		exec(t, p.replica, "STOP REPLICA")
		eventually(t, "the holder loses its lock", func() bool { return held.Err() != nil })
		cure()
		held = acquire(t, c, "k")
	}
	p.set(t, p.primary, "source_enabled = ON")
	p.attach(t)
}

// trusting is a witness that accepts a write without a replica, as an earlier release does.
type trusting struct{ distlock.Witness }

func (w trusting) Swap(ctx context.Context, group, version string, record []byte) (string, bool, error) {
	next, swapped, err := w.Witness.Swap(ctx, group, version, record)
	if !strings.Contains(fmt.Sprint(err), commitsAlone) {
		return next, swapped, err
	}
	stored, next, err := w.Load(ctx, group)
	return next, bytes.Equal(stored, record), err
}

// A cluster runs on a primary without a replica. A process that could never renew the lease there
// must not become ready, or a rollout would replace all those that can.
func (p semisyncPair) rollOut(t *testing.T, w distlock.SQLWitness) {
	w.Table = "rollout_witness"
	exec(t, p.replica, "STOP REPLICA")
	log := newLog(t)
	held := acquire(t, startWith(t, trusting{w}, "old", newLog(t), slog.LevelWarn), "k")
	joiner := startWith(t, w, "new", log, slog.LevelWarn)
	hasStarted := func() bool {
		answer := httptest.NewRecorder()
		joiner.Handler().ServeHTTP(answer, httptest.NewRequest(http.MethodGet, "http://127.0.0.1/startupz", nil))
		return answer.Code == http.StatusOK
	}
	eventually(t, "the new process tests its witness", func() bool { return hasStarted() || strings.Contains(log.String(), commitsAlone) })
	if hasStarted() {
		t.Error("the new process passes /startupz, want it to wait for a replica")
	}
	p.attach(t)
	eventually(t, "the new process passes /startupz", hasStarted)
	wants(t, "the lock of the old process", held.Err(), nil)
}

// One zone has two voters and the primary, which falls back and keeps running. The other has the
// third voter and the replica, which has no replica of its own after its promotion.
func (p semisyncPair) failOver(t *testing.T, w distlock.SQLWitness) {
	address := &movingDSN{driver: mysql.MySQLDriver{}}
	address.Store(p.primaryDSN)
	secondZone := distlock.SQLWitness{DB: sql.OpenDB(address), Dialect: w.Dialect}
	t.Cleanup(func() { secondZone.DB.Close() })
	secondZone.DB.SetMaxIdleConns(0) // so that it follows the failover at once
	c := clusterWith(t, w, w, secondZone)
	keepsOneHolder(t, c, func() {
		p.promote(t)
		address.Store(p.replicaDSN)
		refusesWrites(t, secondZone)
		p.set(t, p.replica, "source_enabled = OFF")
	})
}

// The first primary follows the second one without a restart, and is promoted again. Its count of
// replicated commits is left over from its first term.
func (p semisyncPair) failBack(t *testing.T, w distlock.SQLWitness) {
	const forgetLog = "RESET BINARY LOGS AND GTIDS" // the servers have written different records
	reversed := semisyncPair{primary: p.replica, replica: p.primary, words: p.words}
	exec(t, reversed.primary, p.words.Replace(forgetLog))
	reversed.connect(t)
	reversed.promote(t)

	refusesWrites(t, w)
	p.set(t, p.primary, "source_enabled = OFF")
	reports(t, w, "")
}
