package sqltest

import (
	"context"
	"database/sql"
	"fmt"
	"net"
	"os"
	"sync/atomic"
	"testing"

	"github.com/go-sql-driver/mysql"
	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/contrib/pgxfence"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"
)

// tripCounter counts how often a driver waits for the server, which is each first read after a
// write.
type tripCounter struct{ trips atomic.Int64 }

func (c *tripCounter) dial(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	return &countedConn{Conn: conn, counter: c}, nil
}

type countedConn struct {
	net.Conn
	counter *tripCounter
	wrote   atomic.Bool
}

func (c *countedConn) Write(p []byte) (int, error) {
	c.wrote.Store(true)
	return c.Conn.Write(p)
}

func (c *countedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if n > 0 && c.wrote.Swap(false) {
		c.counter.trips.Add(1)
	}
	return n, err
}

func (c *tripCounter) pgxConfig(t *testing.T, d database) *pgx.ConnConfig {
	config, err := pgx.ParseConfig(d.dsn(t, ""))
	if err != nil {
		t.Fatal(err)
	}
	config.DialFunc = c.dial
	return config
}

// trips are the round trips of a transaction whose keys all have rows, and of one with new keys.
type trips struct{ known, new int64 }

// oneStatement is the work in each transaction. It has no parameters, so it takes one round trip.
const oneStatement = "SELECT 1"

// check counts the round trips of a guarded transaction, for one key and for three. The first round
// only fills the driver's statement cache. docs/performance.md publishes these counts.
func (c *tripCounter) check(t *testing.T, locks *distlock.Cluster, wantOne, wantThree trips, run func(*distlock.Lock) error) {
	t.Helper()
	count := func(keys []string) int64 {
		lock := lockOf(t, locks, keys...)
		c.trips.Store(0)
		wants(t, "Tx", run(lock), nil)
		wants(t, "Unlock", lock.Unlock(t.Context()), nil)
		return c.trips.Load()
	}
	for n, want := range map[int]trips{1: wantOne, 3: wantThree} {
		var got trips
		for round := range 2 {
			keys := make([]string, n)
			for i := range keys {
				keys[i] = fmt.Sprint(n, round, i)
			}
			got.new = count(keys)
			got.known = count(keys)
		}
		t.Logf("%d keys: %+v", n, got)
		if got != want {
			t.Errorf("%d keys: got round trips %+v, want %+v", n, got, want)
		}
	}
}

// guarded returns a function that runs oneStatement in SQLGuard.Tx.
func guarded(t *testing.T, d database, db *sql.DB) func(*distlock.Lock) error {
	g := d.guard(t, d.open(t))
	return func(lock *distlock.Lock) error {
		return g.Tx(t.Context(), db, lock, func(tx *sql.Tx) error {
			_, err := tx.ExecContext(t.Context(), oneStatement)
			return err
		})
	}
}

func TestRoundTripsOnPostgres(t *testing.T) {
	only(t, distlock.Postgres, func(t *testing.T, d database) {
		var c tripCounter
		// pgx pings a connection after a second of idleness, which would tie the count to timing.
		noPing := stdlib.OptionShouldPing(func(context.Context, stdlib.ShouldPingParams) bool { return false })
		db := stdlib.OpenDB(*c.pgxConfig(t, d), noPing)
		defer db.Close()
		c.check(t, cluster(t), trips{4, 5}, trips{4, 5}, guarded(t, d, db))
	})
}

func TestRoundTripsWithPgxfence(t *testing.T) {
	locks := cluster(t)
	inEachQueryMode(t, func(t *testing.T, d database, config *pgxpool.Config) {
		var c tripCounter
		config.ConnConfig.DialFunc = c.dial
		config.ShouldPing = func(context.Context, pgxpool.ShouldPingParams) bool { return false }
		config.MaxConns = 1 // a second connection would have an empty statement cache
		want := trips{3, 4}
		if config.ConnConfig.DefaultQueryExecMode == pgx.QueryExecModeDescribeExec {
			want = trips{4, 6} // this mode first describes each of the guard's statements
		}
		ctx, pool := t.Context(), openPool(t, config)
		check := func(db pgxfence.DB) {
			g := pgxfence.Guard{Table: d.guard(t, d.open(t)).Table}
			c.check(t, locks, want, want, func(lock *distlock.Lock) error {
				return g.Tx(ctx, db, lock, func(tx pgx.Tx) error {
					_, err := tx.Exec(ctx, oneStatement)
					return err
				})
			})
		}
		check(pool)
		conn, err := pool.Acquire(ctx)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Release()
		check(conn)
		check(conn.Conn())
	})
}

func TestRoundTripsOnMySQL(t *testing.T) { only(t, distlock.MySQL, checkMySQLTrips) }

func TestGaleraRoundTrips(t *testing.T) {
	needGalera(t)
	checkMySQLTrips(t, onServer(distlock.MySQL, "mysql", os.Getenv("DISTLOCK_TEST_GALERA1")))
}

func checkMySQLTrips(t *testing.T, d database) {
	var c tripCounter
	config, err := mysql.ParseDSN(d.dsn(t, ""))
	if err != nil {
		t.Fatal(err)
	}
	config.DialFunc = c.dial
	connector, err := mysql.NewConnector(config)
	if err != nil {
		t.Fatal(err)
	}
	db := sql.OpenDB(connector)
	defer db.Close()
	one, three := trips{9, 10}, trips{11, 12}
	if config.InterpolateParams { // the driver prepares nothing
		one, three = trips{8, 9}, trips{9, 10}
	}
	c.check(t, cluster(t), one, three, guarded(t, d, db))
}
