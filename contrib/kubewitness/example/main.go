// This program is the shop that the manifests for Kubernetes run. It is [examples/service] with a
// call of [incluster.Configure], and with flags. For your own service, copy examples/service and
// add that call, because the recommended setup needs no flags.
//
// The settings come from the environment: those of [distlock.ConfigFromEnv], and these:
//
//	SHOP_HTTP=:8080
//	SHOP_ADMIN=:8090
//	SHOP_ADMIN_PASSWORD=…
//
// SHOP_ADMIN serves /startupz, /livez, /readyz, /metrics and the dashboard. Customers must not
// reach it.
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

// leaveTime is the time for the jobs to return, and for the process to hand over its vote.
const leaveTime = 15 * time.Second

func main() {
	cfg, err := distlock.ConfigFromEnv()
	if err != nil {
		log.Fatal(err)
	}
	shop := &http.Server{Addr: cmp.Or(os.Getenv("SHOP_HTTP"), "127.0.0.1:8081")}
	admin := &http.Server{Addr: cmp.Or(os.Getenv("SHOP_ADMIN"), "127.0.0.1:8091")}
	grace := 10 * time.Second // for running orders; with leaveTime, it fits into Kubernetes' 30 s
	applyFlags(&cfg, shop, admin, &grace)

	cfg.Operator = operator // decides who may act on the dashboard
	if err := incluster.Configure(&cfg); err != nil {
		log.Fatal(err)
	}
	keepPeersOfFlags(&cfg)
	signalled, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(signalled, stop)  // a second signal ends the process at once
	cluster, err := distlock.Start(cfg) // joins in the background; the startupProbe waits for that
	if err != nil {
		log.Fatal(err)
	}

	shop.Handler = routes(cluster)
	admin.Handler = cluster.Handler()
	ctx, fail := context.WithCancelCause(signalled) // a part that ends stops the service
	go func() { fail(shop.ListenAndServe()) }()
	go func() { fail(admin.ListenAndServe()) }()
	go func() { fail(cluster.RunSingleton(ctx, "mailer", sendMail)) }()
	go func() { fail(cluster.RunCron(ctx, "report", distlock.Daily(3, 0, time.UTC), writeReport)) }()

	// Running orders finish first. Then the process waits for its jobs, and leaves.
	err = cluster.LeaveWhenDone(ctx, grace+leaveTime, shop.Shutdown)
	partFailed := signalled.Err() == nil
	if err != nil || partFailed {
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

// routes returns what customers reach. The pod stays in its Service while the cluster has no
// leader, so each order limits its wait. A deadline in place of Wait would interrupt the sales of a
// hot key, because each would get the lock when its time is almost up.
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

// sendMail runs in one pod at a time, until its context ends.
func sendMail(ctx context.Context) error {
	log.Print("this process sends the mail")
	<-ctx.Done()
	log.Print("this process stops sending mail: ", context.Cause(ctx))
	return nil
}

// writeReport runs once each night, in one pod. The tick of a triggered run is its start.
func writeReport(_ context.Context, tick time.Time) error {
	log.Print("this process writes the report of ", tick.Format(time.DateOnly))
	return nil
}
