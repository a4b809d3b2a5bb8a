package sqltest

import (
	"database/sql"
	"net/url"
	"testing"

	"github.com/godistlock/distlock"
	"github.com/jackc/pgx/v5"
	_ "github.com/lib/pq"                      // the driver "postgres"
	_ "github.com/uptrace/bun/driver/pgdriver" // the driver "pg"
)

// checkDriver tests what differs between drivers: how they report error codes and encode arguments.
func checkDriver(t *testing.T, d database) {
	t.Run("the witness creates its table", func(t *testing.T) {
		ctx, db := t.Context(), d.open(t)
		w := distlock.SQLWitness{DB: db, Dialect: d.dialect, Table: d.unique(t, db, "witness")}
		if _, version, err := w.Load(ctx, "shop"); version != "" || err != nil {
			t.Fatalf("Load() = version %q, %v, want no record", version, err)
		}
		const record = `{"name":"it's \"ä\" $1 ?"}`
		version := ""
		for range 2 { // an insert, then an update
			next, swapped, err := w.Swap(ctx, "shop", version, []byte(record))
			if !swapped || err != nil {
				t.Fatalf("Swap(%q) = %t, %v, want true, nil", version, swapped, err)
			}
			if _, swapped, err := w.Swap(ctx, "shop", version, []byte("{}")); swapped || err != nil {
				t.Fatalf("second Swap(%q) = %t, %v, want false, nil", version, swapped, err)
			}
			version = next
		}
		if got, stored, err := w.Load(ctx, "shop"); string(got) != record || stored != version || err != nil {
			t.Errorf("Load() = %s, %q, %v, want %s, %q, nil", got, stored, err, record, version)
		}
	})
	t.Run("Tx retries", func(t *testing.T) { checkTxRetries(t, d) })
	t.Run("keys are data", func(t *testing.T) {
		db := d.open(t)
		checkKeysInTx(t, d, db, db)
	})
	if d.dialect != distlock.Postgres {
		return
	}
	t.Run("Tx sets the idle timeout", func(t *testing.T) {
		db := d.open(t)
		wants(t, "Tx", d.guard(t, db).Tx(t.Context(), db, lockOf(t, cluster(t), "a"), func(tx *sql.Tx) error {
			if got := number(t, tx, idleTimeoutSQL); got != 10000 {
				t.Errorf("idle timeout = %d ms, want 10000", got)
			}
			return nil
		}), nil)
	})
}

// onServer returns a database with a fixed DSN.
func onServer(dialect distlock.Dialect, driver, dsn string) database {
	return database{name: driver, dialect: dialect, driver: driver, dsn: func(testing.TB, string) string { return dsn }}
}

func TestDefaultDrivers(t *testing.T) { each(t, checkDriver) }

func TestLibpqDriver(t *testing.T) {
	checkDriver(t, onServer(distlock.Postgres, "postgres", server(t, "DISTLOCK_TEST_POSTGRES")))
}

// onBun returns the database of dsn with bun's pgdriver.
func onBun(t *testing.T, dsn string) database {
	config, err := pgx.ParseConfig(dsn)
	if err != nil {
		t.Fatal(err)
	}
	address := url.URL{ // pgdriver accepts only URLs
		Scheme:   "postgres",
		User:     url.UserPassword(config.User, config.Password),
		Host:     addressOf(t, dsn),
		Path:     config.Database,
		RawQuery: "sslmode=disable",
	}
	return onServer(distlock.Postgres, "pg", address.String())
}

func TestBunDriver(t *testing.T) { checkDriver(t, onBun(t, server(t, "DISTLOCK_TEST_POSTGRES"))) }

func TestDriversBehindPgBouncer(t *testing.T) {
	dsn := server(t, "DISTLOCK_TEST_PGBOUNCER")
	for driver, option := range map[string]string{"pgx": "default_query_exec_mode=exec", "postgres": "binary_parameters=yes"} {
		t.Run(driver, func(t *testing.T) { checkDriver(t, onServer(distlock.Postgres, driver, dsn+" "+option)) })
	}
}
