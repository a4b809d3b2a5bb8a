// This example is a complete production main, with an HTTP server, probes, the dashboard, two jobs
// and graceful shutdown. Copy it and replace the functions below main.
//
//	DISTLOCK_EXPECT=1 SHOP_ADMIN_PASSWORD=demo go run ./examples/service
//	curl -X POST 127.0.0.1:8080/order
//	curl -u anna:demo 127.0.0.1:8090/
//
// That runs a single process. For a cluster, set these instead on each of three machines, and list
// their IP addresses or DNS names:
//
//	DISTLOCK_BIND=:7950
//	DISTLOCK_PEERS=10.9.0.1:7950,10.9.0.2:7950,10.9.0.3:7950
//	DISTLOCK_SECRET_FILE=/run/secrets/distlock
//	SHOP_HTTP=:8080
//	SHOP_ADMIN=:8090
//	SHOP_ADMIN_PASSWORD=…
//
// SHOP_ADMIN serves /startupz, /livez, /readyz, /metrics and the dashboard, so keep it private. See
// [distlock.ConfigFromEnv] for the other variables. [On Kubernetes], you need one more call.
//
// [On Kubernetes]: https://github.com/godistlock/distlock/blob/main/docs/kubernetes.md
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
)

func main() {
	cfg, err := distlock.ConfigFromEnv()
	if err != nil {
		log.Fatal(err)
	}
	cfg.Operator = operator // authorizes access to the dashboard
	signalled, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(signalled, stop)  // a second signal exits immediately
	cluster, err := distlock.Start(cfg) // joins in the background; /readyz reports when done
	if err != nil {
		log.Fatal(err)
	}
	shop := &http.Server{Addr: cmp.Or(os.Getenv("SHOP_HTTP"), "127.0.0.1:8080"), Handler: routes(cluster)}
	admin := &http.Server{Addr: cmp.Or(os.Getenv("SHOP_ADMIN"), "127.0.0.1:8090"), Handler: cluster.Handler()}
	ctx, fail := context.WithCancelCause(signalled) // shut down if any component exits
	go func() { fail(shop.ListenAndServe()) }()
	go func() { fail(admin.ListenAndServe()) }()
	go func() { fail(cluster.RunSingleton(ctx, "mailer", sendMail)) }()
	go func() { fail(cluster.RunCron(ctx, "report", distlock.Daily(3, 0, time.UTC), writeReport)) }()
	// Drain in-flight orders, wait for the jobs, then leave the cluster.
	if err := cluster.LeaveWhenDone(ctx, 25*time.Second, shop.Shutdown); err != nil || signalled.Err() == nil {
		log.Fatal(errors.Join(context.Cause(ctx), err))
	}
}

// operator accepts any username with SHOP_ADMIN_PASSWORD. If that is empty, it rejects everyone.
func operator(r *http.Request) (string, error) {
	name, password, _ := r.BasicAuth()
	want := os.Getenv("SHOP_ADMIN_PASSWORD")
	matches := subtle.ConstantTimeCompare([]byte(password), []byte(want)) == 1
	if want == "" || !matches {
		return "", errors.New("enter your name and the service's SHOP_ADMIN_PASSWORD")
	}
	return name, nil
}

// routes returns the public handler, which sells to one customer at a time. Wait bounds only the
// time to acquire the lock. With a deadline instead, orders for a contended key would acquire it
// just before timing out and be interrupted.
func routes(locks distlock.Locker) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("POST /order", func(w http.ResponseWriter, r *http.Request) {
		var sold distlock.Fence
		ctx := context.WithoutCancel(r.Context()) // a hang-up must not interrupt a sale
		err := locks.Do(ctx, "sku-42", func(ctx context.Context, fence distlock.Fence) error {
			if err := r.Context().Err(); err != nil {
				return err // the client hung up before the sale began
			}
			// Sell here in SQLGuard.Tx. Use ctx, which is cancelled if the lock is lost, and add a timeout.
			sold = fence
			return nil
		}, distlock.Wait(5*time.Second))
		if err != nil {
			log.Print(err) // The error contains host names, so don't send it to the client.
			http.Error(w, "try again later", http.StatusServiceUnavailable)
			return
		}
		fmt.Fprintf(w, "sold under fence %d\n", sold) // not earlier: Do fails if the lock was lost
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

// writeReport runs nightly in one process. For a manually triggered run, tick is the start time.
func writeReport(_ context.Context, tick time.Time) error {
	log.Print("writing the report for ", tick.Format(time.DateOnly))
	return nil
}
