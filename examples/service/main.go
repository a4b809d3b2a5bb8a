// This example is a complete production main for a service that uses PostgreSQL. It has an HTTP
// server, probes, the dashboard, the witness, a guard, jobs and graceful shutdown. Copy it and
// replace sell, sendMail and writeReport.
//
//	export SHOP_DSN=postgres://localhost/shop SHOP_ADMIN_PASSWORD=demo
//	DISTLOCK_EXPECT=1 go -C examples/service run .
//	curl -X POST 127.0.0.1:8080/order
//	curl -u anna:demo 127.0.0.1:8090/
//
// That runs a single process. For a cluster, follow the page for [Kubernetes], [a database witness]
// or [fixed machines]. SHOP_ADMIN serves /startupz, /livez, /readyz, /metrics and the dashboard, so
// keep it private.
//
// [Kubernetes]: https://github.com/godistlock/distlock/blob/main/docs/kubernetes.md
// [a database witness]: https://github.com/godistlock/distlock/blob/main/docs/database-witness.md
// [fixed machines]: https://github.com/godistlock/distlock/blob/main/docs/fixed-machines.md
package main

import (
	"cmp"
	"context"
	"crypto/subtle"
	"database/sql"
	"errors"
	"fmt"
	"log"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"

	_ "github.com/jackc/pgx/v5/stdlib" // the driver "pgx"

	"github.com/godistlock/distlock"
)

func main() {
	signalled, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(signalled, stop) // a second signal exits immediately
	store := openStore(signalled)
	cluster, err := distlock.Start(config()) // joins in the background; /readyz reports when done
	if err != nil {
		log.Fatal(err)
	}
	shop := &http.Server{Addr: cmp.Or(os.Getenv("SHOP_HTTP"), "127.0.0.1:8080"), Handler: routes(cluster, store.sell)}
	admin := &http.Server{Addr: cmp.Or(os.Getenv("SHOP_ADMIN"), "127.0.0.1:8090"), Handler: cluster.Handler()}
	ctx, fail := context.WithCancelCause(signalled) // shut down if any component exits
	go func() { fail(shop.ListenAndServe()) }()
	go func() { fail(admin.ListenAndServe()) }()
	go func() { fail(cluster.RunSingleton(ctx, "mailer", sendMail)) }()
	go func() { fail(cluster.RunCron(ctx, "report", distlock.Daily(3, 0, time.UTC), writeReport)) }()
	go func() { fail(cluster.RunCron(ctx, "prune", distlock.Daily(4, 0, time.UTC), store.prune)) }()
	// Drain in-flight orders, wait for the jobs, then leave the cluster. Allow the process more
	// than this timeout to exit. It also exits if the cluster stops, so have it restarted.
	if err := cluster.LeaveWhenDone(ctx, 25*time.Second, shop.Shutdown); err != nil || signalled.Err() == nil {
		log.Fatal(errors.Join(context.Cause(ctx), err))
	}
}

func config() distlock.Config {
	cfg, err := distlock.ConfigFromEnv()
	if err != nil {
		log.Fatal(err)
	}
	cfg.Operator = operator // authorizes access to the dashboard
	// A laptop has no Bind. It runs alone without a witness, so give it its own database.
	// A cluster on disk has no witness either: it would never take over, but still lose its locks
	// in a database outage.
	if cfg.Bind != "" && cfg.DataDir == "" {
		// The witness has its own pool, so that a traffic spike can't starve it.
		cfg.Witness = distlock.SQLWitness{DB: openPool(), Dialect: distlock.Postgres}
	}
	return cfg
}

// A store is the database, behind the guard that rejects the writes of former holders.
type store struct {
	db    *sql.DB
	guard distlock.SQLGuard
}

func openStore(ctx context.Context) store {
	s := store{openPool(), distlock.SQLGuard{Dialect: distlock.Postgres, Table: "public.distlock_fences"}}
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	if err := s.guard.CreateTable(ctx, s.db); err != nil {
		log.Fatal(err)
	}
	return s
}

// sell runs inside Do. Its context carries the lock, and is cancelled if the lock is lost.
func (s store) sell(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	return s.guard.Tx(ctx, s.db, distlock.LockFrom(ctx), func(tx *sql.Tx) error {
		_, err := tx.ExecContext(ctx, "SELECT 1") // read and write the stock here, always with tx
		return err
	})
}

// prune deletes the guard's rows for keys that haven't been used for a week.
func (s store) prune(ctx context.Context, _ time.Time) error {
	ctx, cancel := context.WithTimeout(ctx, time.Hour)
	defer cancel()
	_, err := s.guard.Prune(ctx, s.db, 7*24*time.Hour)
	return err
}

func openPool() *sql.DB {
	dsn := os.Getenv("SHOP_DSN")
	if dsn == "" {
		log.Fatal("set SHOP_DSN to your database's address, such as postgres://localhost/shop")
	}
	pool, err := sql.Open("pgx", dsn)
	if err != nil {
		log.Fatal(err)
	}
	return pool
}

// operator accepts any username with SHOP_ADMIN_PASSWORD. Prometheus gets SHOP_METRICS_PASSWORD,
// which opens only /metrics. An empty password opens nothing.
func operator(r *http.Request) (string, error) {
	name, password, _ := r.BasicAuth()
	matches := func(variable string) bool {
		return password != "" && subtle.ConstantTimeCompare([]byte(password), []byte(os.Getenv(variable))) == 1
	}
	// Compare the whole path, because /metrics/?endpoint=keys is another endpoint.
	if matches("SHOP_ADMIN_PASSWORD") || r.URL.Path == "/metrics" && matches("SHOP_METRICS_PASSWORD") {
		return name, nil
	}
	return "", errors.New("enter your name and the service's SHOP_ADMIN_PASSWORD")
}

// routes returns the public handler, which sells to one customer at a time. Wait bounds only the
// time to acquire the lock. With a deadline instead, orders for a contended key would acquire it
// just before timing out and be interrupted.
func routes(locks distlock.Locker, sell func(context.Context) error) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("POST /order", func(w http.ResponseWriter, r *http.Request) {
		var token distlock.Fence                  // zero until the sale begins
		ctx := context.WithoutCancel(r.Context()) // a hang-up must not interrupt a sale
		err := locks.Do(ctx, "sku-42", func(ctx context.Context, fence distlock.Fence) error {
			if err := r.Context().Err(); err != nil {
				return err // the client hung up before the sale began
			}
			token = fence
			return sell(ctx)
		}, distlock.Wait(5*time.Second))
		if err == nil {
			fmt.Fprintf(w, "sold under fence %d\n", token)
			return
		}
		log.Print(err) // The error contains host names, so don't send it to the client.
		if token == 0 {
			http.Error(w, "try again later", http.StatusServiceUnavailable)
		} else {
			http.Error(w, "the order may have been placed", http.StatusInternalServerError)
		}
	})
	return mux
}

// sendMail runs in one process at a time, until its context is cancelled.
func sendMail(ctx context.Context) error {
	log.Print("mailer started")
	<-ctx.Done()
	log.Print("mailer stopped: ", context.Cause(ctx))
	return nil
}

// writeReport runs nightly in one process. An interrupted tick can run again, so make it
// idempotent. For a manually triggered run, tick is the start time.
func writeReport(_ context.Context, tick time.Time) error {
	log.Print("writing the report for ", tick.Format(time.DateOnly))
	return nil
}
