package sqltest

import (
	"context"
	"database/sql"
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	_ "github.com/lib/pq" // the driver "postgres"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
	"github.com/godistlock/distlock/internal/formation/witness"
	"github.com/godistlock/distlock/internal/formation/witness/record"
)

// The tests in this file break the way to the database under a running cluster. Their times have
// the ratio of the defaults. They are long enough for the stalls of a busy machine.
const (
	outageTTL     = 4 * time.Second
	outageTimeout = 2 * outageTTL
)

var postgresDrivers = map[string]string{"pgx": "pgx", "libpq": "postgres"}

// The cases mostly wait, so they run together and count as one parallel test.
func TestOutagesOfTheDatabase(t *testing.T) {
	t.Parallel()
	var cases sync.WaitGroup
	defer cases.Wait()
	run := func(name string, test func(*testing.T)) { cases.Go(func() { t.Run(name, test) }) }
	for name, driver := range postgresDrivers {
		run("synchronous failover, "+name, func(t *testing.T) { failOverBesideTheOldPrimary(t, driver) })
		run("two calls hang, "+name, func(t *testing.T) { hangTwoCalls(t, driver) })
	}
	run("silent first host", func(t *testing.T) { silenceFirstHost(t, 0) })
	run("silent first host, pool of two", func(t *testing.T) { silenceFirstHost(t, 2) })
	run("slow reconnect with TLS", reconnectSlowly)
	for name, l := range tableLocks {
		run("short lock of "+name, l.passesUnnoticed)
		run("long lock of "+name, l.causesNoTakeover)
	}
}

// clusterWith starts one process for each witness.
func clusterWith(t *testing.T, witnesses ...distlock.SQLWitness) *distlocktest.Cluster {
	return distlocktest.New(t, len(witnesses), func(i int, c *distlock.Config) {
		c.Witness, c.SessionTTL, c.WitnessTimeout = witnesses[i], outageTTL, outageTimeout
	})
}

// through returns w with a pool of its own that connects to dsn.
func through(t *testing.T, w distlock.SQLWitness, driver, dsn string) distlock.SQLWitness {
	w.DB = openLazily(t, driver, dsn)
	return w
}

// keepsItsLock checks that trouble with w costs no lock. The cluster has one process, because a
// leader with followers could hide the fault by a handover.
func keepsItsLock(t *testing.T, w distlock.SQLWitness, trouble func()) {
	t.Helper()
	c := clusterWith(t, w).Member(0)
	held := acquire(t, c, "k")
	allExpired := time.After(outageTimeout + outageTTL) // unless the beats resume
	trouble()
	select {
	case <-held.Done():
		t.Fatalf("the lock is lost: %v", held.Err())
	case <-allExpired:
	}
	_, err := c.TryLock(t.Context(), "other")
	wants(t, "TryLock", err, nil)
}

// One zone has two voters and the primary. The other has the third voter and the synchronous
// standby, which is promoted when the zones are cut apart. The old primary acknowledges no commit
// any more. But a commit that is cancelled becomes visible there, and may look like a success.
func failOverBesideTheOldPrimary(t *testing.T, driver string) {
	servers := newOwnPostgres(t)
	primary, _ := servers.primary()
	standby, promoted := servers.standby(primary)
	w, secondZone := distlock.SQLWitness{Dialect: distlock.Postgres}, newLink(t, primary)
	c := clusterWith(t, through(t, w, driver, primary), through(t, w, driver, primary), through(t, w, driver, secondZone.dsn))
	keepsOneHolder(t, c, func() {
		exec(t, promoted, "SELECT pg_promote()")
		secondZone.leadTo(t, standby)
		secondZone.reset()
	})
}

// keepsOneHolder cuts the third process off, and checks that it alone grants locks after failOver.
func keepsOneHolder(t *testing.T, c *distlocktest.Cluster, failOver func()) {
	first := acquire(t, c.Member(0), "k")
	c.Cut(2)
	failOver()
	second := acquire(t, c.Member(2), "k")
	if first.Err() == nil || second.Fence() <= first.Fence() {
		t.Errorf("fence %d is granted after fence %d, whose error is %v", second.Fence(), first.Fence(), first.Err())
	}
	ctx, cancel := context.WithTimeout(t.Context(), outageTTL)
	defer cancel()
	if _, err := c.Member(1).Lock(ctx, "other"); err == nil {
		t.Error("the cluster beside the old primary still grants locks")
	}
}

// The open connection hangs for good, and so does the next one. lib/pq never gives these up.
func hangTwoCalls(t *testing.T, driver string) {
	dsn := server(t, "DISTLOCK_TEST_POSTGRES")
	way := newLink(t, dsn)
	keepsItsLock(t, through(t, postgres.witness(t, dsn), driver, way.dsn), func() {
		t.Cleanup(way.reset) // before the pool closes, which waits for the calls
		way.silence()
		way.awaitHanging(t, 2)
		way.leadTo(t, dsn)
	})
}

// The DSN names two hosts, and the machine of the first one dies. Each new connection waits for it.
func silenceFirstHost(t *testing.T, maxConns int) {
	dsn := server(t, "DISTLOCK_TEST_POSTGRES")
	first := newLink(t, dsn)
	host, port, _ := net.SplitHostPort(addressOf(t, dsn))
	both := fmt.Sprintf("%s host=127.0.0.1,%s port=%s,%s target_session_attrs=read-write connect_timeout=%d",
		dsn, host, first.port, port, outageTimeout/2/time.Second)
	w := through(t, postgres.witness(t, dsn), "pgx", both)
	w.DB.SetMaxOpenConns(maxConns)
	keepsItsLock(t, w, first.silence)
}

// In an overload, each message waits for the processor. A new connection with TLS and a password
// needs many of them, so it takes longer than several beats. A delay stands for that wait.
func reconnectSlowly(t *testing.T) {
	servers := newOwnPostgres(t)
	dsn, _ := servers.primary(servers.withTLS()...)
	way := newLink(t, dsn+" sslmode=require")
	w := through(t, distlock.SQLWitness{Dialect: distlock.Postgres}, "pgx", way.dsn)
	keepsItsLock(t, w, func() {
		way.slow(outageTimeout / 40)
		way.reset()
		began := time.Now()
		_, _, err := through(t, w, "pgx", way.dsn).Load(t.Context(), "g")
		if took := time.Since(began); err != nil || took < outageTimeout/4 {
			t.Errorf("the first call of a connection takes only %v: %v", took, err)
		}
	})
}

// tableLock is a way in which a migration or a backup locks the table of the witness.
type tableLock struct {
	database
	variable     string // for the DSN
	lock, unlock string
}

var tableLocks = map[string]tableLock{
	"writes in postgres":    {postgres, "DISTLOCK_TEST_POSTGRES", "BEGIN; LOCK TABLE %s IN SHARE MODE", "COMMIT"},
	"all calls in postgres": {postgres, "DISTLOCK_TEST_POSTGRES", "BEGIN; LOCK TABLE %s", "COMMIT"},
	"all calls in mariadb":  {mariadb, "DISTLOCK_TEST_MYSQL", "LOCK TABLES %s WRITE", "UNLOCK TABLES"},
}

// hold locks the table of w for d.
func (l tableLock) hold(t *testing.T, w distlock.SQLWitness, d time.Duration) {
	conn, err := w.DB.Conn(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	exec(t, conn, fmt.Sprintf(l.lock, w.Table))
	time.Sleep(d)
	exec(t, conn, l.unlock)
}

func (l tableLock) passesUnnoticed(t *testing.T) {
	dsn := server(t, l.variable)
	w := l.witness(t, dsn)
	keepsItsLock(t, through(t, w, l.driver, dsn), func() { l.hold(t, w, outageTimeout/2) })
}

// The cluster stops, and the calls of all processes wait in the database. They run when the lock
// ends, and none of them may replace the cluster, which still has a detached lock.
func (l tableLock) causesNoTakeover(t *testing.T) {
	dsn := server(t, l.variable)
	w := l.witness(t, dsn)
	c := clusterWith(t, through(t, w, l.driver, dsn), through(t, w, l.driver, dsn), through(t, w, l.driver, dsn))
	_, err := c.Member(0).Lock(t.Context(), "detached", distlock.Detached(time.Hour))
	wants(t, "Lock", err, nil)
	l.hold(t, w, 2*outageTimeout)
	for i := range 3 {
		acquire(t, c.Member(i), fmt.Sprint("key of ", i))
		_, err := c.Member(i).TryLock(t.Context(), "detached")
		wants(t, "TryLock of the detached lock", err, distlock.ErrHeld)
	}
	if n := takeovers(t, w); n != 0 {
		t.Errorf("%d takeovers; want none", n)
	}
}

// swapInBackground begins a Swap that ends with ctx, or after limit. The channel gets its error.
func swapInBackground(ctx context.Context, w distlock.Witness, version string, limit time.Duration) <-chan error {
	result := make(chan error, 1)
	go func() { // ends with its context, or else with the connection
		ctx, cancel := context.WithTimeout(ctx, limit)
		defer cancel()
		_, _, err := w.Swap(ctx, "g", version, []byte("{}"))
		result <- err
	}()
	return result
}

// Further calls wait for the pool at the moment at which the first two give up their connections.
func TestWitnessWithASmallPoolResumesAfterASilence(t *testing.T) {
	t.Parallel()
	dsn := server(t, "DISTLOCK_TEST_POSTGRES")
	way := newLink(t, dsn)
	w := through(t, postgres.witness(t, dsn), "pgx", way.dsn)
	w.DB.SetMaxOpenConns(2)
	way.silence()
	client := &witness.Client{Store: w, Group: "g"} // it tells each call of the earlier ones
	swap := func(ctx context.Context, limit time.Duration) <-chan error {
		result := make(chan error, 1)
		client.Swap(ctx, limit, "", record.Record{}, func(r witness.Reply) { result <- r.Err })
		return result
	}
	first, giveUp := context.WithCancel(t.Context())
	defer giveUp()
	calls := []<-chan error{swap(first, time.Minute), swap(first, time.Minute)}
	way.awaitHanging(t, 2)
	if err := <-swap(t.Context(), 2*time.Second); !strings.Contains(fmt.Sprint(err), "SetMaxOpenConns") {
		t.Errorf("the error of a call without a connection has no advice: %v", err)
	}

	calls = append(calls, swap(t.Context(), time.Second), swap(t.Context(), time.Second))
	time.Sleep(200 * time.Millisecond) // nothing shows that they wait
	giveUp()
	for _, result := range calls {
		if err := <-result; err == nil {
			t.Error("Swap succeeds without a server")
		}
	}
	way.leadTo(t, dsn)
	wants(t, "Swap after the silence", <-swap(t.Context(), 10*time.Second), nil)
}

// A primary that has lost its synchronous standby must not acknowledge a swap. PostgreSQL does so
// only if somebody cancels the statement, as docs/database-witness.md says.
func TestOnlyACancelAcknowledgesAnUnreplicatedSwap(t *testing.T) {
	t.Parallel()
	dsn, _ := newOwnPostgres(t).primary("--synchronous_standby_names=gone")
	local := through(t, distlock.SQLWitness{Dialect: distlock.Postgres}, "pgx", dsn+" synchronous_commit=local")
	const timeout = time.Second // the statements before the commit must end within it
	timeouts := fmt.Sprintf(" statement_timeout=%d lock_timeout=%[1]d idle_in_transaction_session_timeout=%[1]d", timeout.Milliseconds())
	for name, driver := range postgresDrivers {
		for function, acknowledges := range map[string]bool{"pg_terminate_backend": false, "pg_cancel_backend": true} {
			t.Run(name+", "+function, func(t *testing.T) {
				_, version, err := local.Load(t.Context(), "g")
				wants(t, "Load", err, nil)
				result := swapInBackground(t.Context(), through(t, local, driver, dsn+timeouts), version, time.Minute)
				pid := awaitWaitingCommit(t, local.DB)
				select {
				case err := <-result:
					t.Fatalf("a timeout of the server ends the wait for the standby: %v", err)
				case <-time.After(2 * timeout):
				}
				exec(t, local.DB, fmt.Sprintf("SELECT %s(%d)", function, pid))
				if err := <-result; (err == nil) != acknowledges {
					t.Errorf("Swap() = %v, want success: %t", err, acknowledges)
				}
				eventually(t, "the swap is visible", func() bool {
					_, next, err := local.Load(t.Context(), "g")
					return err == nil && next != version
				})
			})
		}
	}
}

// awaitWaitingCommit returns the server process whose commit waits for a standby.
func awaitWaitingCommit(t *testing.T, db *sql.DB) (pid int) {
	t.Helper()
	eventually(t, "a commit waits for the standby", func() bool {
		return db.QueryRowContext(t.Context(), "SELECT pid FROM pg_stat_activity WHERE wait_event = 'SyncRep'").Scan(&pid) == nil
	})
	return pid
}
