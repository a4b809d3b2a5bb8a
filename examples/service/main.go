// This example is the whole main function of a service in production: an HTTP server, probes, the
// dashboard, two jobs and a graceful stop. Copy it, and replace the functions below main.
//
//	go run ./examples/service
//	curl -X POST 127.0.0.1:8080/order
//	curl 127.0.0.1:8090/
//
// Without settings it runs alone. On each of three machines, set:
//
//	DISTLOCK_BIND=:7950
//	DISTLOCK_PEERS=shop-1:7950,shop-2:7950,shop-3:7950
//	DISTLOCK_SECRET_FILE=/run/secrets/distlock
//	SHOP_HTTP=:8080
//	SHOP_ADMIN=:8090
//	SHOP_ADMIN_PASSWORD=…
//
// SHOP_ADMIN serves /startupz, /livez, /readyz, /metrics and the dashboard. Customers must not
// reach it. [distlock.ConfigFromEnv] lists the other variables. [On Kubernetes], add one call.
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
	cfg.Operator = operator // decides who may act on the dashboard
	signalled, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(signalled, stop)  // a second signal ends the process at once
	cluster, err := distlock.Start(cfg) // joins in the background; /readyz says when it is done
	if err != nil {
		log.Fatal(err)
	}
	shop := &http.Server{Addr: cmp.Or(os.Getenv("SHOP_HTTP"), "127.0.0.1:8080"), Handler: routes(cluster)}
	admin := &http.Server{Addr: cmp.Or(os.Getenv("SHOP_ADMIN"), "127.0.0.1:8090"), Handler: cluster.Handler()}
	ctx, fail := context.WithCancelCause(signalled) // a part that ends stops the service
	go func() { fail(shop.ListenAndServe()) }()
	go func() { fail(admin.ListenAndServe()) }()
	go func() { fail(cluster.RunSingleton(ctx, "mailer", sendMail)) }()
	go func() { fail(cluster.RunCron(ctx, "report", distlock.Daily(3, 0, time.UTC), writeReport)) }()
	// Running orders finish first. Then the process waits for its jobs, and leaves.
	if err := cluster.LeaveWhenDone(ctx, 25*time.Second, shop.Shutdown); err != nil || signalled.Err() == nil {
		log.Fatal(errors.Join(context.Cause(ctx), err))
	}
}

// operator accepts any name with the password in SHOP_ADMIN_PASSWORD, and nobody if that is empty.
func operator(r *http.Request) (string, error) {
	name, password, _ := r.BasicAuth()
	want := os.Getenv("SHOP_ADMIN_PASSWORD")
	matches := subtle.ConstantTimeCompare([]byte(password), []byte(want)) == 1
	if want == "" || !matches {
		return "", errors.New("give your name, and the password in SHOP_ADMIN_PASSWORD of the service")
	}
	return name, nil
}

// routes returns what customers reach. The lock keeps all other orders from selling at that time.
// Wait limits only the wait for the key. A deadline in its place would interrupt the sales of a hot
// key, because each would get the lock when its time is almost up.
func routes(locks distlock.Locker) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("POST /order", func(w http.ResponseWriter, r *http.Request) {
		var sold distlock.Fence
		err := locks.Do(r.Context(), "sku-42", func(_ context.Context, fence distlock.Fence) error {
			sold = fence // check the stock and deduct here, in distlock.SQLGuard.Tx
			return nil
		}, distlock.Wait(5*time.Second))
		if err != nil {
			log.Print(err) // The error has host names, so do not send it to the client.
			http.Error(w, "try again later", http.StatusServiceUnavailable)
			return
		}
		fmt.Fprintf(w, "sold under fence %d\n", sold) // only now: Do also fails if the lock was lost
	})
	return mux
}

// sendMail runs in one process at a time, until its context ends.
func sendMail(ctx context.Context) error {
	log.Print("this process sends the mail")
	<-ctx.Done()
	log.Print("this process stops sending mail: ", context.Cause(ctx))
	return nil
}

// writeReport runs once each night, in one process. The tick of a triggered run is its start.
func writeReport(_ context.Context, tick time.Time) error {
	log.Print("this process writes the report of ", tick.Format(time.DateOnly))
	return nil
}
