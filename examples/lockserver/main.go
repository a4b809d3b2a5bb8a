// This example gives locks to programs in other languages. It holds a lock for as long as an HTTP
// request stays open. lockclient.py is a client, and [Other languages] has the protocol.
//
//	go run ./examples/lockserver
//	curl -N -X POST '127.0.0.1:7960/lock?key=report'
//
// Run one server beside each program, on loopback, because the server does not authenticate its
// clients. The servers form a cluster with the variables of distlock.ConfigFromEnv.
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
	addr := flag.String("http", "127.0.0.1:7960", "address for the clients")
	delay := flag.Duration("delay", 5*time.Second, "how long a key stays locked if its client did not release it")
	hosts := flag.String("hosts", "", "further host names by which clients call this server, separated by commas")
	flag.Parse()
	if *delay <= clientTimeout {
		log.Fatalf("-delay must be more than %s, because a client needs that long to notice a silent server", clientTimeout)
	}
	cfg, err := distlock.ConfigFromEnv()
	if err != nil {
		log.Fatal(err)
	}
	signalled, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(signalled, stop) // a second signal ends the process at once
	cluster, err := distlock.Start(cfg)
	if err != nil {
		log.Fatal(err)
	}
	machine, _ := os.Hostname() // the other names work without it
	locks := &server{locks: cluster, delay: *delay, hosts: append(strings.Split(*hosts, ","), *addr, machine)}
	web := &http.Server{Addr: *addr, Handler: locks.routes(cluster.Handler()), ReadHeaderTimeout: 10 * time.Second}
	ctx, fail := context.WithCancelCause(signalled)
	go func() { fail(web.ListenAndServe()) }()
	// HTTP stays open while the process leaves, so that clients can still release their locks.
	if err := cluster.LeaveWhenDone(ctx, 25*time.Second); err != nil || signalled.Err() == nil {
		log.Fatal(errors.Join(context.Cause(ctx), err))
	}
}
