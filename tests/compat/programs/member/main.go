// Member is a cluster member that the compatibility tests control over HTTP. It must compile
// with every release, and may import only the standard library and package distlock.
//
//nolint:forbidigo // a standalone program
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"os/signal"
	"reflect"
	"strings"
	"syscall"
	"time"

	"github.com/godistlock/distlock"
)

func main() {
	go func() { // ends with the process
		_, _ = io.Copy(io.Discard, os.Stdin) // any result means that the test has ended
		os.Exit(1)
	}()
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run() error {
	cfg := distlock.Config{
		Group:       "distlock",
		JoinTimeout: time.Minute,
		Logger:      slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelDebug})),
	}
	flag.StringVar(&cfg.Name, "name", "", "Config.Name")
	flag.StringVar(&cfg.Bind, "bind", "", "Config.Bind")
	flag.StringVar(&cfg.DataDir, "data", "", "Config.DataDir")
	flag.StringVar(&cfg.Secret, "secret", "", "Config.Secret")
	flag.IntVar(&cfg.Expect, "expect", 0, "Config.Expect")
	flag.BoolVar(&cfg.NoVote, "novote", false, "Config.NoVote")
	flag.DurationVar(&cfg.SessionTTL, "ttl", 0, "Config.SessionTTL")
	peers := flag.String("peers", "", "Config.Peers, with commas")
	web := flag.String("web", "", "the address of the Handler and of the actions")
	root := flag.String("root", "", "a PEM file with the root of the PKI")
	certificate := flag.String("certificate", "", "a PEM file with this member's certificate and key")
	witnessURL := flag.String("witness", "", "the URL of the witness; not every release has Config.Witness")
	witnessTimeout := flag.Duration("witnesstimeout", 0, "Config.WitnessTimeout")
	flag.Parse()
	if *peers != "" {
		cfg.Peers = strings.Split(*peers, ",")
	}
	if *witnessURL != "" {
		reflect.ValueOf(&cfg).Elem().FieldByName("Witness").Set(reflect.ValueOf(witness(*witnessURL)))
		if *witnessTimeout != 0 {
			reflect.ValueOf(&cfg).Elem().FieldByName("WitnessTimeout").SetInt(int64(*witnessTimeout))
		}
		if platform := reflect.ValueOf(&cfg).Elem().FieldByName("Platform"); platform.IsValid() {
			platform.Set(reflect.ValueOf(thisMachine{}))
		}
	}
	if *root != "" {
		own, err := tls.LoadX509KeyPair(*certificate, *certificate)
		roots, rootErr := os.ReadFile(*root)
		if err := errors.Join(err, rootErr); err != nil {
			return err
		}
		cfg.TLS = &tls.Config{Certificates: []tls.Certificate{own}, RootCAs: x509.NewCertPool()}
		cfg.TLS.RootCAs.AppendCertsFromPEM(roots)
	}
	// Not every release has this field.
	if operator := reflect.ValueOf(&cfg).Elem().FieldByName("Operator"); operator.IsValid() {
		operator.Set(reflect.ValueOf(func(*http.Request) (string, error) { return "test", nil }))
	}

	stopping, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	cluster, err := distlock.Join(cfg)
	if err != nil {
		return err
	}
	m := &member{name: cfg.Name, cluster: cluster, stopping: stopping}
	mux := http.NewServeMux()
	mux.Handle("/", cluster.Handler())
	mux.Handle("POST /do/{action}", m)
	failed := make(chan error, 1)
	go func() { failed <- http.ListenAndServe(*web, mux) }() // ends with the process
	select {
	case err := <-failed:
		return err
	case <-cluster.Done():
		return cluster.Err()
	case <-stopping.Done():
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	m.loading.Wait()
	return cluster.Leave(ctx)
}
