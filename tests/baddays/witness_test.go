//go:build long && linux

package baddays

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"

	"github.com/godistlock/distlock"
)

const (
	// postgresEnv holds the DSN of the server that .ci/databases has started.
	postgresEnv = "DISTLOCK_TEST_POSTGRES"

	// The address of that server for the pods.
	witnessHost, witnessPort = "10.214.0.5", "5432"
)

// openWitness returns a witness with the pool that the documentation recommends.
func openWitness(dsn string) (distlock.SQLWitness, error) {
	pool, err := sql.Open("pgx", dsn)
	if err == nil {
		pool.SetMaxOpenConns(2)
	}
	return distlock.SQLWitness{DB: pool, Dialect: distlock.Postgres}, err
}

// postgresAddress returns the address of the server on this machine.
func postgresAddress() (string, error) {
	settings := map[string]string{}
	for field := range strings.FieldsSeq(os.Getenv(postgresEnv)) {
		name, value, _ := strings.Cut(field, "=")
		settings[name] = value
	}
	if settings["host"] == "" || settings["port"] == "" {
		return "", errors.New(postgresEnv + " has no host= and port=")
	}
	return net.JoinHostPort(settings["host"], settings["port"]), nil
}

// tryWitness returns the reason why the pods would have no witness.
func tryWitness(ctx context.Context, kind string) error {
	if kind != "postgres" {
		return fmt.Errorf("%q is not a known witness", kind)
	}
	if _, err := postgresAddress(); err != nil {
		return err
	}
	witness, err := openWitness(os.Getenv(postgresEnv))
	if err != nil {
		return err
	}
	defer witness.DB.Close()
	_, _, err = witness.Load(ctx, "shop")
	return err
}

// serveWitness puts the server on the pods' network, and returns their DSN. The faults of the
// network hit the connections between the pods and this relay.
func (w *world) serveWitness() (dsn string) {
	server, err := postgresAddress()
	w.must(err)
	listener, err := w.net.listen(witnessHost, witnessPort)
	w.must(err)
	context.AfterFunc(w.ctx, func() { listener.Close() })
	w.running.Go(func() {
		for {
			in, err := listener.Accept()
			if err != nil {
				return
			}
			w.running.Go(func() { w.relay(in, server) })
		}
	})
	// The last value of a setting counts.
	return os.Getenv(postgresEnv) + " host=" + witnessHost + " port=" + witnessPort
}

// relay connects in to the server until either side or the day ends.
func (w *world) relay(in net.Conn, server string) {
	defer in.Close()
	out, err := net.Dial("tcp", server)
	if err != nil {
		w.t.Error(err)
		return
	}
	defer context.AfterFunc(w.ctx, func() { out.Close() })()
	w.running.Go(func() { io.Copy(out, in); out.Close() })
	io.Copy(in, out)
}
