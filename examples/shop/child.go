package main

import (
	"bufio"
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/godistlock/distlock"
)

// sessionTTL is the minimum that the library allows. A paused shop keeps its locks for at most this
// long.
const sessionTTL = 2 * time.Second

// A shop prints the say* lines to standard output and reads the tell* lines from standard input.
const (
	sayServing      = "serving on "                 // followed by the address
	sayPaused       = "paused here, holding fence " // followed by the fence
	sayFailed       = "failed: "                    // followed by the reason
	tellPause       = "pause"                       // pause the next order between read and write
	tellGoOn        = "go on"                       // resume the paused order
	childMode       = "shop"                        // the first argument of a shop process
	shutdownTimeout = 20 * time.Second              // for in-flight orders and Leave
)

// start is a shop's configuration, sent as JSON in the first input line. Flags would expose a
// password in the DSN.
type start struct {
	Name   string
	Secret string
	Mode   mode
	Ledger ledger
	Logged bool // log to standard error
}

// runShop is the main function of a shop process. It returns when standard input closes, so a shop
// never outlives its parent.
func runShop(in io.Reader, out io.Writer) (code int) {
	f := &fault{out: out, goOn: make(chan struct{}, 1)}
	lines := bufio.NewScanner(in)
	var s start
	if !lines.Scan() {
		return 1
	}
	err := json.Unmarshal(lines.Bytes(), &s)
	if err == nil {
		ctx, end := context.WithCancel(context.Background())
		defer end()
		go func() { // runs until EOF or process exit
			defer end()
			for lines.Scan() {
				f.handle(lines.Text())
			}
		}()
		err = s.serve(ctx, f)
	}
	if err != nil {
		f.say(sayFailed+"%v", err)
		return 1
	}
	return 0
}

// serve joins the cluster and takes orders until ctx is cancelled. It then shuts down the HTTP
// server and leaves the cluster.
func (s start) serve(ctx context.Context, f *fault) (err error) {
	db, err := s.Ledger.open()
	if err != nil {
		return err
	}
	defer db.Close()
	shop := &shop{name: s.Name, mode: s.Mode, db: db, guard: s.Ledger.guard(), fault: f}
	mux := http.NewServeMux()
	mux.HandleFunc("POST /orders/{sku}", shop.order)
	var cluster *distlock.Cluster
	if s.Mode != none {
		// Give the witness its own pool so that orders can't starve it of connections.
		pool, err := s.Ledger.open()
		if err != nil {
			return err
		}
		defer pool.Close()
		if cluster, err = distlock.JoinContext(ctx, s.config(pool)); err != nil {
			return err
		}
		shop.locks = cluster
		// This listener is public, so it must not serve the dashboard, which reveals keys.
		for _, path := range []string{"/startupz", "/livez", "/readyz"} {
			mux.Handle(path, cluster.Handler())
		}
		// The parent chooses whom to pause. It doesn't need the rest of Status, which is private.
		mux.HandleFunc("/role", func(w http.ResponseWriter, _ *http.Request) {
			s := cluster.Status()
			_ = json.NewEncoder(w).Encode(role{s.Role, s.Leader, s.Ready}) // the parent sees an error
		})
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	server := &http.Server{Handler: mux}
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	go func() { fail(server.Serve(listener)) }() // returns on Shutdown
	f.say(sayServing+"%s", listener.Addr())
	if cluster != nil {
		err = cluster.LeaveWhenDone(ctx, shutdownTimeout, server.Shutdown)
	} else {
		<-ctx.Done()
		bounded, cancel := context.WithTimeout(context.Background(), shutdownTimeout)
		defer cancel()
		err = server.Shutdown(bounded)
	}
	if cause := context.Cause(ctx); !errors.Is(cause, context.Canceled) && !errors.Is(cause, http.ErrServerClosed) {
		err = errors.Join(cause, err)
	}
	return err
}

// config needs no Peers and no fixed port: the shops find each other through the witness.
func (s start) config(pool *sql.DB) distlock.Config {
	c := distlock.Config{
		Name: s.Name, Group: s.Ledger.Schema, Bind: "127.0.0.1:0", Secret: s.Secret, SessionTTL: sessionTTL, JoinTimeout: stepTimeout,
		Witness: distlock.SQLWitness{DB: pool, Dialect: s.Ledger.Database},
		Expect:  1, // don't warn when the first shop briefly runs alone on loopback
	}
	if s.Logged {
		c.Logger = slog.New(slog.NewTextHandler(os.Stderr, nil)).With("shop", s.Name)
	}
	return c
}

// fault injects a pause into an order.
type fault struct {
	mu    sync.Mutex // one line at a time; guards out
	out   io.Writer
	armed atomic.Bool
	goOn  chan struct{}
}

// here pauses the order if the fault is armed. It runs between the read and the write. No
// transaction is open, so only the lock blocks other orders. The parent sends tellGoOn only after
// it has stopped this process and another process has written. The write is therefore late, however
// long the signal takes.
func (f *fault) here(ctx context.Context, fence distlock.Fence) {
	if !f.armed.CompareAndSwap(true, false) {
		return
	}
	f.say(sayPaused+"%d", fence)
	select {
	case <-f.goOn:
	case <-ctx.Done():
	}
}

func (f *fault) handle(line string) {
	switch line {
	case tellPause:
		f.armed.Store(true)
	case tellGoOn:
		f.goOn <- struct{}{}
	}
}

// say prints a line for the parent. It ignores errors: if the parent is gone, this process exits
// too.
func (f *fault) say(format string, args ...any) {
	f.mu.Lock()
	defer f.mu.Unlock()
	fmt.Fprintf(f.out, format+"\n", args...)
}
