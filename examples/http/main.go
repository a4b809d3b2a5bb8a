// This example is a web shop whose processes share locks. Generate a secret with
// "openssl rand -base64 32", export it as DISTLOCK_SECRET in three terminals, and start a cluster:
//
//	go run ./examples/http -bind 127.0.0.1:7951 -http 127.0.0.1:8081 \
//		-peers 127.0.0.1:7952,127.0.0.1:7953
//	go run ./examples/http -bind 127.0.0.1:7952 -http 127.0.0.1:8082 \
//		-peers 127.0.0.1:7951,127.0.0.1:7953
//	go run ./examples/http -bind 127.0.0.1:7953 -http 127.0.0.1:8083 \
//		-peers 127.0.0.1:7951,127.0.0.1:7952
//
// Then order from any process: curl -X POST 127.0.0.1:8081/order. You can stop any one process with
// Ctrl-C. To run a single shop, pass -expect 1 instead of -peers.
//
// The -status address also serves the dashboard, /status and /metrics. To log in, set
// SHOP_ADMIN_PASSWORD. For Prometheus, set SHOP_METRICS_PASSWORD, which opens only /metrics.
//
// Flag defaults come from distlock.ConfigFromEnv. See examples/service for a shorter program
// without flags.
//
// To run the shop in containers, see examples/kubernetes and examples/compose.
package main

import (
	"cmp"
	"context"
	"crypto/subtle"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/godistlock/distlock"
)

const (
	defaultBind = "127.0.0.1:7951"
	defaultJoin = 30 * time.Second
	saleTimeout = 10 * time.Second
)

func main() { run(order) }

// run is the whole program except for the order handler, which the tests replace.
func run(order func(distlock.Locker) http.Handler) {
	cfg, err := distlock.ConfigFromEnv()
	if err != nil {
		log.Fatal(err)
	}
	// The secret isn't a flag because any user can see flags in the process list. A trailing newline
	// is preserved for compatibility with shops that are already running.
	cfg.Secret = cmp.Or(os.Getenv("DISTLOCK_SECRET"), cfg.Secret)
	if os.Getenv("SHOP_ADMIN_PASSWORD") != "" || os.Getenv("SHOP_METRICS_PASSWORD") != "" {
		cfg.Operator = operator
	}
	flag.StringVar(&cfg.Name, "name", cfg.Name, "this shop's name in the cluster (default: hostname and port)")
	flag.StringVar(&cfg.Zone, "zone", cfg.Zone, "this shop's zone; voters are spread across zones")
	flag.StringVar(&cfg.Bind, "bind", cfg.Bind, fmt.Sprintf("TCP and UDP listen address for cluster traffic (default %q)", defaultBind))
	flag.StringVar(&cfg.DataDir, "data", cfg.DataDir, "directory for the lock log (default: in memory)")
	flag.IntVar(&cfg.Expect, "expect", cfg.Expect, "number of shops required to bootstrap the cluster; 0 means 3, and 1 lets a shop run without peers")
	flag.BoolVar(&cfg.Insecure, "insecure", cfg.Insecure, "allow running without DISTLOCK_SECRET (no authentication)")
	flag.DurationVar(&cfg.JoinTimeout, "join", cmp.Or(cfg.JoinTimeout, defaultJoin), "how long to wait for the other shops")
	peers := flag.String("peers", "", "comma-separated -bind addresses or DNS names of the other shops")
	web := flag.String("http", "127.0.0.1:8081", "listen address for the shop; also serves /startupz, /livez and /readyz")
	status := flag.String("status", "127.0.0.1:0", "private listen address for /startupz, /livez, /readyz, /metrics and the dashboard; port 0 picks a free port")
	grace := flag.Duration("grace", 20*time.Second, "time to drain in-flight requests on SIGTERM; shutdown takes up to 15s longer")
	check := flag.String("check", "", "print the responses of these comma-separated URLs and exit, failing unless all return 200 (a health check for images without curl)")
	flag.Parse()
	if flag.NArg() > 0 {
		// Parsing stopped at this argument. A shop that missed -peers would form a separate cluster.
		log.Fatalf("%q is not a flag", flag.Arg(0))
	}
	if *check != "" {
		// Split only before a scheme, because a URL may itself contain commas.
		for url := range strings.SplitSeq(strings.ReplaceAll(*check, ",http", "\nhttp"), "\n") {
			if err := get(url); err != nil {
				log.Fatal(err)
			}
		}
		return
	}
	if *peers != "" {
		cfg.Peers = []string{*peers}
	}
	cfg.Bind = cmp.Or(cfg.Bind, defaultBind)

	signalled, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(signalled, stop) // a second signal exits immediately
	listener, err := net.Listen("tcp", *status)
	if err != nil {
		log.Fatal(err)
	}
	locker, err := distlock.Start(cfg) // joins in the background
	if err != nil {
		log.Fatal(err)
	}
	mux := http.NewServeMux()
	mux.Handle("POST /order", order(locker))
	for _, probe := range []string{"/startupz", "/livez", "/readyz"} {
		mux.Handle(probe, withoutReason(locker.Handler()))
	}
	health := &http.Server{Handler: locker.Handler()}
	shop := &http.Server{Addr: *web, Handler: mux}
	ctx, fail := context.WithCancelCause(signalled) // shut down if either server exits
	go func() { fail(health.Serve(listener)) }()
	go func() { fail(shop.ListenAndServe()) }()
	joinErr := awaitCluster(ctx, locker, cmp.Or(cfg.JoinTimeout, defaultJoin))
	if joinErr != nil {
		fail(nil)
	} else {
		log.Printf("shop %s on http://%s, locks on %s, status on http://%s/status", locker.Status().Name, *web, locker.Status().Addr, listener.Addr())
	}
	// Order matters here. First close /readyz so that load balancers stop sending traffic. Then stop
	// accepting requests and drain those in flight, which can still use locks. Finally, leave the
	// cluster.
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

// awaitCluster waits for the other shops. Like Join, it succeeds even if a new cluster is still in
// its grace period after limit.
func awaitCluster(ctx context.Context, locker *distlock.Cluster, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	err := locker.WaitReady(ctx)
	if errors.Is(err, context.DeadlineExceeded) && locker.Status().Leader != "" {
		return nil
	}
	return err
}

// withoutReason hides why a health check fails, because the reason names other processes. The
// handler shows it to every client if DISTLOCK_OPEN_DASHBOARD is set for the private port.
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

// order sells one item. The lock ensures that only one process sells at a time.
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
		// A hang-up must not interrupt a sale, so the sale gets its own timeout instead.
		selling, cancel := context.WithTimeout(context.WithoutCancel(ctx), saleTimeout)
		defer cancel()
		if err := sell(lock.Context(selling)); err != nil {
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

// get prints the response, because Docker's health log then says why a check has failed.
func get(url string) error {
	resp, err := http.Get(url)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if _, err := io.Copy(log.Writer(), resp.Body); err != nil {
		return fmt.Errorf("%s: %s: %w", url, resp.Status, err)
	}
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", url, resp.Status)
	}
	return nil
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
