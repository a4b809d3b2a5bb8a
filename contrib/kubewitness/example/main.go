// This program is the shop deployed by the Kubernetes manifests. It is [examples/service] without
// the database, and with a call to [incluster.Configure].
//
// It reads these environment variables in addition to the ones in [distlock.ConfigFromEnv]:
//
//	SHOP_HTTP=:8080
//	SHOP_ADMIN=:8090
//	SHOP_ADMIN_PASSWORD=…
//	SHOP_METRICS_PASSWORD=…
//
// Outside a pod, set DISTLOCK_EXPECT=1 to run a single process.
//
// SHOP_ADMIN serves /startupz, /livez, /readyz, /metrics and the dashboard. Don't expose it to
// customers.
//
// [examples/service]: https://github.com/godistlock/distlock/tree/main/examples/service
package main

import (
	"cmp"
	"context"
	"crypto/subtle"
	"errors"
	"fmt"
	"log"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/contrib/kubewitness/incluster"
)

// Together these fit in the 30 s that Kubernetes allows for a shutdown.
const (
	drainTime = 10 * time.Second // for in-flight orders to finish
	leaveTime = 15 * time.Second // for jobs to return and the process to hand off its vote
)

func main() {
	if len(os.Args) > 1 {
		log.Fatalf("unexpected argument %q: configure this program with environment variables", os.Args[1])
	}
	cfg, err := distlock.ConfigFromEnv()
	if err != nil {
		log.Fatal(err)
	}
	shop := &http.Server{Addr: cmp.Or(os.Getenv("SHOP_HTTP"), "127.0.0.1:8081")}
	admin := &http.Server{Addr: cmp.Or(os.Getenv("SHOP_ADMIN"), "127.0.0.1:8091")}

	// Keep a trailing newline, so that this shop can join those of examples/http.
	cfg.Secret = cmp.Or(os.Getenv("DISTLOCK_SECRET"), cfg.Secret)
	cfg.Operator = operator // authorizes access to the dashboard
	if err := incluster.Configure(&cfg); err != nil {
		log.Fatal(err)
	}
	signalled, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(signalled, stop)  // a second signal exits immediately
	cluster, err := distlock.Start(cfg) // unlike Join, lets us answer probes while joining
	if err != nil {
		log.Fatal(err)
	}

	shop.Handler = routes(cluster, sell)
	admin.Handler = cluster.Handler()
	ctx, fail := context.WithCancelCause(signalled) // shut down if any component exits
	go func() { fail(shop.ListenAndServe()) }()
	go func() { fail(admin.ListenAndServe()) }()
	go func() { fail(cluster.RunSingleton(ctx, "mailer", sendMail)) }()
	go func() { fail(cluster.RunCron(ctx, "report", distlock.Daily(3, 0, time.UTC), writeReport)) }()

	// Drain in-flight orders, wait for the jobs, then leave the cluster.
	err = cluster.LeaveWhenDone(ctx, drainTime+leaveTime, shop.Shutdown)
	partFailed := signalled.Err() == nil
	if err != nil || partFailed {
		log.Fatal(errors.Join(context.Cause(ctx), err))
	}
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

// routes returns the public handler. The pod keeps receiving traffic while the cluster has no
// leader, so each order bounds its wait. It uses Wait rather than a deadline, because under
// contention every order would acquire the lock just before its deadline and be interrupted.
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

// sell runs inside Do. Write to your database here, in SQLGuard.Tx. Use ctx, which is cancelled if
// the lock is lost, and add a timeout.
func sell(ctx context.Context) error { return ctx.Err() }

// sendMail runs in one pod at a time, until its context is cancelled.
func sendMail(ctx context.Context) error {
	log.Print("mailer started")
	<-ctx.Done()
	log.Print("mailer stopped: ", context.Cause(ctx))
	return nil
}

// writeReport runs nightly in one pod. An interrupted tick can rerun, so it should be idempotent.
// For a manually triggered run, tick is the start time.
func writeReport(_ context.Context, tick time.Time) error {
	log.Print("writing the report for ", tick.Format(time.DateOnly))
	return nil
}
