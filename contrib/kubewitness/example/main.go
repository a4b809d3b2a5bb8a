// This example is a web shop for a Kubernetes Deployment. Its pods share locks, and a Lease is
// their witness. examples/kubernetes of the library has the manifests, and explains them.
// The variables of distlock.ConfigFromEnv give the defaults of the flags.
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/contrib/kubewitness"
)

func main() {
	cfg, err := distlock.ConfigFromEnv()
	if err != nil {
		log.Fatal(err)
	}
	// The secret is not a flag, because the process list shows flags to every user. It keeps a final
	// line end, because the shops of examples/http do that.
	cfg.Secret = cmp.Or(os.Getenv("DISTLOCK_SECRET"), cfg.Secret)
	flag.StringVar(&cfg.Name, "name", cfg.Name, "this shop's name in the cluster (default: host name and port)")
	flag.StringVar(&cfg.Group, "group", cmp.Or(cfg.Group, "distlock"), "the name of the cluster and of its Lease")
	flag.StringVar(&cfg.Zone, "zone", cfg.Zone, "this shop's zone; the voters spread over the zones")
	flag.StringVar(&cfg.Bind, "bind", cmp.Or(cfg.Bind, "127.0.0.1:7951"), "the locks' address, TCP and UDP")
	flag.DurationVar(&cfg.SessionTTL, "ttl", cmp.Or(cfg.SessionTTL, 10*time.Second), "how long the locks of a dead shop stay held; a takeover takes three times as long")
	flag.IntVar(&cfg.Expect, "expect", cfg.Expect, "only with -peers: shops that must find each other before the first cluster forms")
	peers := flag.String("peers", "", "only for the update that adds the witness: comma-separated addresses or DNS names of the other shops")
	web := flag.String("http", "127.0.0.1:8081", "the shop's address")
	status := flag.String("status", "127.0.0.1:8091", "the address of /livez, /readyz and the dashboard, which customers must not reach")
	grace := flag.Duration("grace", 20*time.Second, "how long requests may run after SIGTERM; leaving takes up to 15s more")
	flag.Parse()
	if flag.NArg() > 0 {
		log.Fatalf("%q is not a flag", flag.Arg(0))
	}
	if *peers != "" {
		cfg.Peers = []string{*peers}
	}
	if cfg.Witness, err = kubewitness.InCluster(); err != nil {
		log.Fatal(err)
	}

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop)        // a second signal ends the process at once
	cluster, err := distlock.Start(cfg) // joins in the background; the startupProbe waits for that
	if err != nil {
		log.Fatal(err)
	}
	mux := http.NewServeMux()
	mux.Handle("POST /order", order(cluster))
	shop, health := &http.Server{Addr: *web, Handler: mux}, &http.Server{Addr: *status, Handler: cluster.Handler()}
	served := make(chan error, 2)
	go func() { served <- shop.ListenAndServe(); stop() }()   // ended by Shutdown
	go func() { served <- health.ListenAndServe(); stop() }() // ended by Close
	// Running requests finish before the process leaves the cluster, so they can still use locks.
	err = cluster.LeaveWhenDone(ctx, *grace+15*time.Second, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, *grace)
		defer cancel()
		if err := errors.Join(health.Close(), shop.Shutdown(ctx)); err != nil {
			return errors.Join(err, cluster.Leave(ctx)) // requests that outlast -grace lose their locks
		}
		return nil
	})
	if first := <-served; !errors.Is(first, http.ErrServerClosed) {
		err = errors.Join(first, err)
	}
	if err != nil {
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
