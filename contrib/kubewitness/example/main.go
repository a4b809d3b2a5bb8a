// This example is a web shop for a Kubernetes Deployment. Its pods share locks, and a Lease is
// their witness. examples/kubernetes of the library has the manifests, and explains them.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"log/slog"
	"net/http"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/contrib/kubewitness"
)

func main() {
	// The secret is not a flag, because the process list shows flags to every user.
	cfg := distlock.Config{Logger: slog.Default(), Secret: os.Getenv("DISTLOCK_SECRET")}
	flag.StringVar(&cfg.Name, "name", "", "this shop's name in the cluster (default: host name and port)")
	flag.StringVar(&cfg.Group, "group", "distlock", "the name of the cluster and of its Lease")
	flag.StringVar(&cfg.Zone, "zone", "", "this shop's zone; the voters spread over the zones")
	flag.StringVar(&cfg.Bind, "bind", "127.0.0.1:7951", "the locks' address, TCP and UDP")
	flag.DurationVar(&cfg.SessionTTL, "ttl", 10*time.Second, "how long the locks of a dead shop stay held; a takeover takes three times as long")
	flag.IntVar(&cfg.Expect, "expect", 0, "only with -peers: shops that must find each other before the first cluster forms")
	peers := flag.String("peers", "", "only for the update that adds the witness: comma-separated addresses or DNS names of the other shops")
	web := flag.String("http", "127.0.0.1:8081", "the shop's address")
	status := flag.String("status", "127.0.0.1:8091", "the address of /livez, /readyz and the dashboard, which customers must not reach")
	grace := flag.Duration("grace", 20*time.Second, "how long requests may run after SIGTERM; leaving takes up to 10s more")
	flag.Parse()
	if flag.NArg() > 0 {
		log.Fatalf("%q is not a flag", flag.Arg(0))
	}
	if *peers != "" {
		cfg.Peers = strings.Split(*peers, ",")
	}
	var err error
	if cfg.Witness, err = kubewitness.InCluster(); err != nil {
		log.Fatal(err)
	}

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	cluster, err := distlock.Start(cfg) // joins in the background; the startupProbe waits for that
	if err != nil {
		log.Fatal(err)
	}
	mux := http.NewServeMux()
	mux.Handle("POST /order", order(cluster))
	shop, health := &http.Server{Addr: *web, Handler: mux}, &http.Server{Addr: *status, Handler: cluster.Handler()}
	failed := make(chan error, 2)
	go func() { failed <- shop.ListenAndServe() }()   // ended by Shutdown
	go func() { failed <- health.ListenAndServe() }() // ended by Close
	select {
	case <-ctx.Done():
	case <-cluster.Done():
		err = cluster.Err()
	case err = <-failed:
	}
	stop() // the next signal ends the process at once
	bounded, cancel := context.WithTimeout(context.Background(), *grace)
	defer cancel()
	// Running requests finish before the process leaves the cluster, so they can still use locks.
	if err := errors.Join(err, health.Close(), shop.Shutdown(bounded), cluster.Leave(bounded)); err != nil {
		log.Fatal(err)
	}
}

// order sells one item. The pod stays in its Service while the cluster has no leader, so the wait
// for the lock has a limit.
func order(locker distlock.Locker) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), 5*time.Second)
		defer cancel()
		lock, err := locker.Lock(ctx, "sku-42")
		if err != nil {
			log.Print(err) // it names other pods, which customers must not see
			http.Error(w, "try again later", http.StatusServiceUnavailable)
			return
		}
		defer lock.Unlock(r.Context())
		// Check the stock and deduct here, in distlock.SQLGuard.Tx: see docs/fencing.md.
		fmt.Fprintf(w, "sold under fence %d\n", lock.Fence())
	})
}
