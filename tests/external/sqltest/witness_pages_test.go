package sqltest

import (
	"context"
	"database/sql"
	"testing"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/testkit/longlocks"
)

// pool is how an application has configured the witness's *sql.DB.
type pool struct {
	name      string
	configure func(*sql.DB)
}

var (
	defaultPool   = pool{"default pool", func(*sql.DB) {}}
	oneConnection = pool{"one connection", func(db *sql.DB) { db.SetMaxOpenConns(1) }}
)

// processesWith returns a function that configures processes with one new table, and a pool each.
func (d database) processesWith(t testing.TB, dsn string, p pool, cfg distlock.Config) func() distlock.Config {
	table := d.witness(t, dsn).Table
	return func() distlock.Config {
		db, err := sql.Open(d.driver, dsn)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { db.Close() })
		p.configure(db)
		cfg.Witness = distlock.SQLWitness{DB: db, Dialect: d.dialect, Table: table}
		return cfg
	}
}

func TestLongLocksOutlastAllProcesses(t *testing.T) {
	for _, p := range []pool{defaultPool, oneConnection} {
		t.Run(p.name, func(t *testing.T) {
			eachWitness(t, func(t *testing.T, d database, dsn string) {
				t.Parallel()
				cfg := distlock.Config{Group: "distlock", Insecure: true, Expect: 1, SessionTTL: sessionTTL, WitnessTimeout: witnessTimeout}
				longlocks.Start(t, d.processesWith(t, dsn, p, cfg)).CheckRestore()
			})
		})
	}
}

func BenchmarkLongLocks(b *testing.B) {
	for _, s := range []struct {
		name, variable string
		database
	}{{"postgres", "DISTLOCK_TEST_POSTGRES", postgres}, {"mysql", "DISTLOCK_TEST_MYSQL", mariadb}} {
		for _, p := range []pool{defaultPool, oneConnection} {
			b.Run(s.name+"/"+p.name, func(b *testing.B) {
				dsn := server(b, s.variable)
				longlocks.Measure(b, func(b *testing.B) func() distlock.Config {
					return s.processesWith(b, dsn, p, distlock.Config{Group: "shop", Insecure: true, Expect: 1})
				})
			})
		}
	}
	b.Run("bytes/postgres", func(b *testing.B) {
		postgres.measureLog(b, server(b, "DISTLOCK_TEST_POSTGRES"), "SELECT (pg_current_wal_insert_lsn() - '0/0')::bigint")
	})
	// Only the pair has a binary log. Rows are what MySQL logs by default, and what Galera replicates.
	b.Run("bytes/mariadb", func(b *testing.B) {
		mariadb.measureLog(b, mysqlWith(server(b, "DISTLOCK_TEST_PAIR1"), "binlog_format='ROW'"),
			"SELECT variable_value FROM information_schema.global_status WHERE variable_name = 'BINLOG_BYTES_WRITTEN'")
	})
}

// measureLog measures what long locks add to the server's log. The query returns the log's size.
func (d database) measureLog(b *testing.B, dsn, query string) {
	db := d.openBy(b, dsn)
	newStore := func(b *testing.B) func() distlock.Config {
		return d.processesWith(b, dsn, defaultPool, distlock.Config{Group: "shop", Insecure: true, Expect: 1})
	}
	longlocks.MeasureBytes(b, newStore, func(ctx context.Context) (size float64, err error) {
		err = db.QueryRowContext(ctx, query).Scan(&size)
		return size, err
	})
}
