// This example is a web shop whose processes share locks. Start a cluster in three terminals:
//
//	go run ./examples/http -bind 127.0.0.1:7951 -http 127.0.0.1:8081 \
//		-peers 127.0.0.1:7952,127.0.0.1:7953
//	go run ./examples/http -bind 127.0.0.1:7952 -http 127.0.0.1:8082 \
//		-peers 127.0.0.1:7951,127.0.0.1:7953
//	go run ./examples/http -bind 127.0.0.1:7953 -http 127.0.0.1:8083 \
//		-peers 127.0.0.1:7951,127.0.0.1:7952
//
// Then order from any process: curl -X POST 127.0.0.1:8081/order. You can stop any one process with
// Ctrl-C.
//
// The variables of distlock.ConfigFromEnv give the defaults of the flags. examples/service is a
// shorter program without flags.
//
// To run the shop in containers, see examples/kubernetes and examples/compose.
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"net"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/godistlock/distlock"
)

const defaultJoin = 30 * time.Second

func main() { run(order) }

// run is the whole program except for the order handler, which the tests replace.
func run(order func(distlock.Locker) http.Handler) {
	cfg, err := distlock.ConfigFromEnv()
	if err != nil {
		log.Fatal(err)
	}
	// The secret is not a flag, because the process list shows flags to every user. It keeps a final
	// line end, because shops of an earlier release do that.
	cfg.Secret = cmp.Or(os.Getenv("DISTLOCK_SECRET"), cfg.Secret)
	flag.StringVar(&cfg.Name, "name", cfg.Name, "this shop's name in the cluster (default: host name and port)")
	flag.StringVar(&cfg.Zone, "zone", cfg.Zone, "this shop's zone; the voters spread over the zones")
	flag.StringVar(&cfg.Bind, "bind", cmp.Or(cfg.Bind, "127.0.0.1:7951"), "the locks' address, TCP and UDP")
	flag.StringVar(&cfg.DataDir, "data", cfg.DataDir, "directory for the lock log (default: in memory)")
	flag.IntVar(&cfg.Expect, "expect", cfg.Expect, "shops that must find each other before the first cluster forms; 0: 3, or 1 without peers")
	flag.BoolVar(&cfg.Insecure, "insecure", cfg.Insecure, "allow a -bind that other machines can reach without DISTLOCK_SECRET, so without authentication")
	flag.DurationVar(&cfg.JoinTimeout, "join", cmp.Or(cfg.JoinTimeout, defaultJoin), "how long to wait for the other shops")
	peers := flag.String("peers", "", "comma-separated -bind addresses of the other shops, or DNS names for them (default: run alone)")
	web := flag.String("http", "127.0.0.1:8081", "the shop's address, which also answers /startupz, /livez and /readyz")
	status := flag.String("status", "127.0.0.1:0", "the address of /startupz, /livez, /readyz and /status, which customers must not reach; port 0: a free one")
	grace := flag.Duration("grace", 20*time.Second, "how long requests may run after SIGTERM; leaving takes up to 15s more")
	check := flag.String("check", "", "only get this URL, and fail unless the answer is 200: a health check where there is no curl")
	flag.Parse()
	if flag.NArg() > 0 {
		// Parsing stopped at this argument. A shop that missed -peers would form a separate cluster.
		log.Fatalf("%q is not a flag", flag.Arg(0))
	}
	if *check != "" {
		if err := get(*check); err != nil {
			log.Fatal(err)
		}
		return
	}
	if *peers != "" {
		cfg.Peers = []string{*peers}
	}

	signalled, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(signalled, stop) // a second signal ends the process at once
	listener, err := net.Listen("tcp", *status)
	if err != nil {
		log.Fatal(err)
	}
	locker, err := distlock.Start(cfg) // the shop serves while it joins
	if err != nil {
		log.Fatal(err)
	}
	mux := http.NewServeMux()
	mux.Handle("POST /order", order(locker))
	for _, probe := range []string{"/startupz", "/livez", "/readyz"} {
		mux.Handle("GET "+probe, withoutReason(locker.Handler()))
	}
	health := &http.Server{Handler: locker.Handler()}
	shop := &http.Server{Addr: *web, Handler: mux}
	ctx, fail := context.WithCancelCause(signalled) // a part that ends stops the shop
	go func() { fail(health.Serve(listener)) }()
	go func() { fail(shop.ListenAndServe()) }()
	joinErr := awaitCluster(ctx, locker, cmp.Or(cfg.JoinTimeout, defaultJoin))
	if joinErr != nil {
		fail(nil)
	} else {
		log.Printf("shop %s on http://%s, locks on %s, status on http://%s/status", locker.Status().Name, *web, locker.Status().Addr, listener.Addr())
	}
	// The order matters. First /readyz stops answering, so load balancers avoid this process. Then the
	// shop stops accepting requests; running requests finish and can still use locks. Finally the
	// process leaves the cluster.
	err = locker.LeaveWhenDone(ctx, *grace+15*time.Second, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, *grace)
		defer cancel()
		if err := errors.Join(health.Close(), shop.Shutdown(ctx)); err != nil {
			return errors.Join(err, locker.Leave(ctx)) // requests that outlast -grace lose their locks
		}
		return nil
	})
	if cause := context.Cause(ctx); errors.As(cause, new(*net.OpError)) { // a server has failed
		err = errors.Join(cause, err)
	}
	if err := errors.Join(joinErr, err); err != nil {
		log.Fatal(err)
	}
}

// awaitCluster waits for the other shops. Like Join, it accepts a new cluster whose grace period
// outlasts limit.
func awaitCluster(ctx context.Context, locker *distlock.Cluster, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	err := locker.WaitReady(ctx)
	if errors.Is(err, context.DeadlineExceeded) && locker.Status().Leader != "" {
		return nil
	}
	return err
}

// withoutReason hides why a health check fails, because the reason names other processes.
func withoutReason(health http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		health.ServeHTTP(&silentFailure{ResponseWriter: w}, r)
	})
}

// silentFailure drops the body of a response whose status is not 200.
type silentFailure struct {
	http.ResponseWriter
	failed bool
}

func (w *silentFailure) WriteHeader(code int) {
	w.failed = code != http.StatusOK
	w.ResponseWriter.WriteHeader(code)
}

func (w *silentFailure) Write(p []byte) (int, error) {
	if w.failed {
		return len(p), nil
	}
	return w.ResponseWriter.Write(p)
}

// order sells one item. The lock keeps all other processes from selling at the same time.
func order(locker distlock.Locker) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		ctx := r.Context()
		lock, err := locker.Lock(ctx, "sku-42", distlock.Wait(15*time.Second)) // outlasts a dead holder
		if err != nil {
			log.Print(err) // The error contains host names, so don't send it to the client.
			http.Error(w, "try again later", http.StatusServiceUnavailable)
			return
		}
		defer lock.Unlock(ctx)
		if err := sell(lock.Context(ctx)); err != nil {
			log.Print(err)
			http.Error(w, "the order was interrupted", http.StatusInternalServerError)
			return
		}
		fmt.Fprintf(w, "sold under fence %d\n", lock.Fence())
	})
}

// sell stands in for the real work, which would update the stock in distlock.SQLGuard.Tx (see
// docs/fencing.md). ctx is cancelled if the lock is lost.
func sell(ctx context.Context) error { return context.Cause(ctx) }

func get(url string) error {
	resp, err := http.Get(url)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", url, resp.Status)
	}
	return nil
}
