package sqltest

import (
	"context"
	"database/sql"
	"net"
	"sync/atomic"
	"testing"

	"github.com/go-sql-driver/mysql"
	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/contrib/pgxfence"
	"github.com/jackc/pgx/v5"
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

// check counts the round trips of a sale under a new lock, for one key and for several. A warm-up
// sale creates the keys' rows and fills the driver's statement cache.
func (c *tripCounter) check(t *testing.T, want int64, sell func(*distlock.Lock) error) {
	t.Helper()
	locks := cluster(t)
	for _, keys := range [][]string{{"a"}, {"a", "b", "c"}} {
		for range 2 {
			lock := lockOf(t, locks, keys...)
			c.trips.Store(0)
			wants(t, "Tx", sell(lock), nil)
			wants(t, "Unlock", lock.Unlock(t.Context()), nil)
		}
		if got := c.trips.Load(); got != want {
			t.Errorf("a sale with keys %q: got %d round trips, want %d", keys, got, want)
		}
	}
}

// sale returns a guarded transaction that reads a row and updates it.
func sale(t *testing.T, d database, db *sql.DB) func(*distlock.Lock) error {
	g, stock := d.guard(t, d.open(t)), stockOf(t, d, d.open(t))
	return func(lock *distlock.Lock) error {
		return g.Tx(t.Context(), db, lock, func(tx *sql.Tx) error {
			var n int64
			if err := tx.QueryRow(d.args("SELECT n FROM "+stock+" WHERE sku = ?"), "a").Scan(&n); err != nil {
				return err
			}
			_, err := tx.Exec(d.args("UPDATE "+stock+" SET n = ? WHERE sku = ?"), n-1, "a")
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
		c.check(t, 5, sale(t, d, db))
	})
}

func TestRoundTripsWithPgxfence(t *testing.T) {
	only(t, distlock.Postgres, func(t *testing.T, d database) {
		var c tripCounter
		ctx, db := t.Context(), d.open(t)
		conn, err := pgx.ConnectConfig(ctx, c.pgxConfig(t, d))
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close(ctx)
		g, stock := pgxfence.Guard{Table: d.guard(t, db).Table}, stockOf(t, d, db)
		c.check(t, 5, func(lock *distlock.Lock) error {
			return g.Tx(ctx, conn, lock, func(tx pgx.Tx) error {
				var n int64
				if err := tx.QueryRow(ctx, "SELECT n FROM "+stock+" WHERE sku = $1", "a").Scan(&n); err != nil {
					return err
				}
				_, err := tx.Exec(ctx, "UPDATE "+stock+" SET n = $1 WHERE sku = $2", n-1, "a")
				return err
			})
		})
	})
}

func TestRoundTripsOnMySQL(t *testing.T) {
	only(t, distlock.MySQL, func(t *testing.T, d database) {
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
		want := int64(14)
		if config.InterpolateParams { // saves preparing two statements of the guard and two of the sale
			want = 10
		}
		c.check(t, want, sale(t, d, db))
	})
}
