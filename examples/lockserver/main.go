// This example provides locks to programs in other languages, holding each for as long as an HTTP
// request stays open. See lockclient.py for a client and [Other languages] for the protocol.
//
//	DISTLOCK_EXPECT=1 go run ./examples/lockserver
//	curl -N -X POST '127.0.0.1:7960/lock?key=report'
//
// Run one server alongside each program, and keep it on loopback because it doesn't authenticate
// clients. Configure the cluster with the environment variables of distlock.ConfigFromEnv.
//
// [Other languages]: https://github.com/godistlock/distlock/blob/main/examples/lockserver/README.md
package main

import (
	"context"
	"errors"
	"flag"
	"log"
	"net/http"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/godistlock/distlock"
)

func main() {
	addr := flag.String("http", "127.0.0.1:7960", "listen address for clients")
	delay := flag.Duration("delay", 5*time.Second, "how long a key stays locked if its client fails to release it")
	hosts := flag.String("hosts", "", "additional hostnames that clients may use for this server, comma-separated")
	flag.Parse()
	if *delay <= clientTimeout {
		log.Fatalf("-delay must be more than %s, the time a client needs to detect an unresponsive server", clientTimeout)
	}
	cfg, err := distlock.ConfigFromEnv()
	if err != nil {
		log.Fatal(err)
	}
	signalled, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(signalled, stop) // a second signal exits immediately
	cluster, err := distlock.Start(cfg)
	if err != nil {
		log.Fatal(err)
	}
	machine, _ := os.Hostname() // on error, the other names still work
	locks := &server{locks: cluster, delay: *delay, hosts: append(strings.Split(*hosts, ","), *addr, machine)}
	web := &http.Server{Addr: *addr, Handler: locks.routes(cluster.Handler()), ReadHeaderTimeout: 10 * time.Second}
	ctx, fail := context.WithCancelCause(signalled)
	go func() { fail(web.ListenAndServe()) }()
	// Keep serving HTTP during shutdown so that clients can still release their locks.
	if err := cluster.LeaveWhenDone(ctx, 25*time.Second); err != nil || signalled.Err() == nil {
		log.Fatal(errors.Join(context.Cause(ctx), err))
	}
}
