//go:build long

package sqltest

import (
	"context"
	"database/sql"
	"os"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
)

// The tests in this file run the setup under "Managed PostgreSQL" in docs/database-witness.md, with
// its real timeouts. The cases mostly wait, so they run together and count as one parallel test.
func TestLongManagedFailover(t *testing.T) {
	t.Parallel()
	setting := fromManual(t, "database-witness.md", "### Managed PostgreSQL", "`DISTLOCK_WITNESS_TIMEOUT=(\\w+)`")
	recommended, err := time.ParseDuration(setting)
	if err != nil {
		t.Fatal(err)
	}
	var cases sync.WaitGroup
	defer cases.Wait()
	run := func(name string, test func(*testing.T)) { cases.Go(func() { t.Run(name, test) }) }
	run("locks survive two minutes", func(t *testing.T) {
		m := newManagedDatabase(t, recommended)
		m.checkLocksSurvive(t, 2*time.Minute, func() {})
	})
	run("locks survive a minute in which the leader dies too", func(t *testing.T) {
		m := newManagedDatabase(t, recommended)
		m.checkLocksSurvive(t, time.Minute, func() { m.cluster.Kill(m.cluster.Leader()) })
	})
	run("the default timeout loses locks", func(t *testing.T) {
		newManagedDatabase(t, 0).checkLocksAreLost(t, time.Minute)
	})
}

// fromManual returns the submatch of pattern's first match in a section of a page in docs.
func fromManual(t *testing.T, page, heading, pattern string) string {
	t.Helper()
	text, err := os.ReadFile("../../../docs/" + page)
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(text), "\n"+heading+"\n")
	section, _, _ = strings.Cut(section, "\n#")
	match := regexp.MustCompile(pattern).FindStringSubmatch(section)
	if match == nil {
		t.Fatalf("%q in %s has no match for %q", heading, page, pattern)
	}
	return match[1]
}

// stop shuts down a server without a checkpoint, as a crash would.
func (p *ownPostgres) stop(data string) {
	p.run(p.command(p.bin+"/pg_ctl", "stop", "--pgdata="+data, "--mode=immediate"))
}

// managedDatabase is a primary and a synchronous standby behind one endpoint, with three processes
// that keep their data and their witness there.
type managedDatabase struct {
	servers    *ownPostgres
	standbyDSN string
	standby    *sql.DB // bypasses the endpoint
	endpoint   *link

	cluster *distlocktest.Cluster
	holder  *distlock.Cluster // not the first leader
	db      *sql.DB           // the application's pool
	guard   distlock.SQLGuard
}

// idleConnections is the default number of idle connections in a pool.
const idleConnections = 2

func newManagedDatabase(t *testing.T, timeout time.Duration) *managedDatabase {
	m := &managedDatabase{servers: newOwnPostgres(t), guard: distlock.SQLGuard{Dialect: distlock.Postgres}}
	primaryDSN, primary := m.servers.primary()
	m.standbyDSN, m.standby = m.servers.standby(primaryDSN)
	m.endpoint = newLink(t, primaryDSN)
	m.db = openLazily(t, "pgx", m.endpoint.dsn)
	wants(t, "CreateTable", m.guard.CreateTable(t.Context(), m.db), nil)
	exec(t, m.db, "CREATE TABLE orders (id INT PRIMARY KEY)")

	m.cluster = distlocktest.New(t, 3, func(_ int, c *distlock.Config) {
		c.Witness = distlock.SQLWitness{DB: openLazily(t, "pgx", m.endpoint.dsn), Dialect: distlock.Postgres}
		c.SessionTTL = 10 * time.Second // the default outside distlocktest
		c.WitnessTimeout = timeout
	})
	t.Cleanup(m.endpoint.reset) // before the pools close, which waits for hung calls
	// A cluster that has just added its witness starts on a short provisional lease. The followers
	// may hold a copy of that one until they next ask the leader, one heartbeat interval later.
	awaitHeartbeats(t, primary, 2)
	m.holder = m.cluster.Member((m.cluster.Leader() + 1) % 3)
	return m
}

// order makes an idempotent write with a deadline.
func (m *managedDatabase) order(t *testing.T, lock *distlock.Lock, id int) error {
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
	defer cancel()
	return m.guard.Tx(ctx, m.db, lock, func(tx *sql.Tx) error {
		_, err := tx.ExecContext(ctx, "INSERT INTO orders VALUES ($1) ON CONFLICT DO NOTHING", id)
		return err
	})
}

// losePrimary crashes the primary. Its connections hang forever, and so do new ones until promote.
func (m *managedDatabase) losePrimary() {
	m.endpoint.silence()
	m.servers.stop("primary")
}

// promote promotes the standby and moves the endpoint to it.
func (m *managedDatabase) promote(t *testing.T) {
	exec(t, m.standby, "SELECT pg_promote()")
	m.endpoint.leadTo(t, m.standbyDSN)
}

// checkLocksSurvive fails over after the given outage, at the start of which it calls alsoFail.
func (m *managedDatabase) checkLocksSurvive(t *testing.T, outage time.Duration, alsoFail func()) {
	held := acquire(t, m.holder, "orders")
	wants(t, "Tx before the failover", m.order(t, held, 1), nil)
	var fillPool []*sql.Tx
	for range idleConnections {
		fillPool = append(fillPool, begin(t, m.db, sql.LevelDefault))
	}
	for _, tx := range fillPool {
		wants(t, "Rollback", tx.Rollback(), nil)
	}

	outageEnds := time.Now().Add(outage)
	m.losePrimary()
	alsoFail()
	if err := m.order(t, held, 2); err == nil {
		t.Error("Tx succeeded without a primary")
	}
	for ; time.Now().Before(outageEnds); time.Sleep(min(time.Second, time.Until(outageEnds))) {
		ctx, cancel := context.WithTimeout(t.Context(), 8*time.Second) // the longest election
		err := m.holder.Do(ctx, "other", func(context.Context, distlock.Fence) error { return nil })
		cancel()
		if err != nil {
			t.Fatalf("Do() = %v with %v of the outage left, want nil", err, time.Until(outageEnds))
		}
	}
	lastHeartbeat := witnessVersion(t, m.standby)
	m.promote(t)

	for failures := 1; ; failures++ {
		err := m.order(t, held, 2)
		if err == nil {
			break
		}
		if failures > idleConnections {
			t.Fatalf("Tx failed %d times after the failover, want at most once per dead connection: %v", failures, err)
		}
	}
	if got := number(t, m.standby, "SELECT COUNT(*) FROM orders"); got != 2 {
		t.Errorf("got %d orders after the failover, want 2", got)
	}
	eventually(t, "heartbeats resume", func() bool { return witnessVersion(t, m.standby) != lastHeartbeat })
	select {
	case <-held.Done():
		t.Errorf("the lock was lost: %v", held.Err())
	case <-time.After(10 * time.Second): // a holder notices a lapse within SessionTTL
	}
	m.checkNoTakeover(t)
}

// checkLocksAreLost fails over after an outage that outlasts the witness lease.
func (m *managedDatabase) checkLocksAreLost(t *testing.T, outage time.Duration) {
	held := acquire(t, m.holder, "orders")
	wants(t, "Tx before the failover", m.order(t, held, 1), nil)
	m.losePrimary()
	time.Sleep(outage)
	if held.Err() == nil {
		t.Error("the lock outlasted the witness lease")
	}
	m.promote(t)
	promoted := time.Now()
	next := acquire(t, m.holder, "orders")
	if took := time.Since(promoted); took > 15*time.Second {
		t.Errorf("grants resumed %v after the failover, want at most 15s", took)
	}
	wants(t, "the next holder's token", admitted(m.standby, m.guard, sql.LevelDefault, next.Fence(), "orders"), nil)
	wants(t, "the lost lock's token", admitted(m.standby, m.guard, sql.LevelDefault, held.Fence(), "orders"), distlock.ErrStaleFence)
	m.checkNoTakeover(t)
}

func (m *managedDatabase) checkNoTakeover(t *testing.T) {
	t.Helper()
	if got := takeovers(t, distlock.SQLWitness{DB: m.standby, Table: "distlock_witness"}); got != 0 {
		t.Errorf("got %d takeovers, want none", got)
	}
}

// awaitHeartbeats waits until the witness record has changed n times.
func awaitHeartbeats(t *testing.T, db *sql.DB, n int) {
	t.Helper()
	for range n {
		version := witnessVersion(t, db)
		eventually(t, "the next heartbeat", func() bool { return witnessVersion(t, db) != version })
	}
}

// witnessVersion returns the witness record's version. Unlike Load, it works on a standby.
func witnessVersion(t *testing.T, db *sql.DB) (version string) {
	t.Helper()
	wants(t, "reading the version", db.QueryRowContext(t.Context(), "SELECT version FROM distlock_witness").Scan(&version), nil)
	return version
}
