//go:build unix

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/godistlock/distlock"
)

// slowOrder lets the client control an order. The handler locks after the first byte of the body
// and unlocks after the second.
func slowOrder(locker distlock.Locker) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		step := make([]byte, 1)
		if _, err := io.ReadFull(r.Body, step); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		lock, err := locker.Lock(r.Context(), "sku-42")
		if err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		if _, err = io.ReadFull(r.Body, step); err == nil {
			err = errors.Join(lock.Err(), lock.Unlock(r.Context()))
		}
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		fmt.Fprintf(w, "sold under fence %d\n", lock.Fence())
	})
}

// A shop that is still joining has no orders to finish.
func TestSIGTERMWhileJoining(t *testing.T) {
	t.Parallel()
	addrs := freeAddrs(t, 2)
	shop := start(t, "main", "127.0.0.1:0", "-bind", addrs[0], "-peers", addrs[1], "-join", "1h")
	within(t, 10*time.Second, "it is there", func() bool { return listens(addrs[0]) })
	if err := shop.cmd.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	output, err := shop.exit()
	var exit *exec.ExitError
	if !errors.As(err, &exit) || exit.ExitCode() != 1 || !strings.Contains(output, context.Canceled.Error()) {
		t.Errorf("ended by %v, and said %s", err, output)
	}
}

// -check is the health check of a container that has no other program.
func TestCheck(t *testing.T) {
	t.Parallel()
	addrs := freeAddrs(t, 2)
	shop := start(t, "main", addrs[0], "-bind", addrs[1])
	shop.waitUntilServing(t)
	for url, good := range map[string]bool{
		shop.status + "/readyz": true, shop.status + "/livez": true, shop.status + "/status": true, shop.status + "/nowhere": false,
		shop.web + "/readyz": true, shop.web + "/livez": true,
		shop.status + "/startupz,http://" + shop.status + "/readyz": true,
		shop.status + "/startupz,http://" + shop.web + "/status":    false,
		// A comma can also be part of a single URL.
		shop.status + "/readyz?tags=a,b": true,
		// Customers do not see the cluster.
		shop.web + "/status": false, shop.web + "/keys": false, shop.web + "/": false,
	} {
		output, err := start(t, "main", "", "-check", "http://"+url).exit()
		if (err == nil) != good {
			t.Errorf("-check %s: %v: %s", url, err, output)
		}
	}
	shop.cmd.Process.Kill()
	shop.cmd.Wait()
	if output, err := start(t, "main", "", "-check", "http://"+shop.status+"/livez").exit(); err == nil {
		t.Errorf("-check where nobody listens: %s", output)
	}
	// An argument that is not a flag would hide the flags after it, for example -peers.
	output, err := start(t, "main", "", "-insecure", "true", "-peers", "shop-2:7950").exit()
	if err == nil || !strings.Contains(output, `"true" is not a flag`) {
		t.Errorf("-insecure true: %v: %s", err, output)
	}
}

// Docker saves a health check's output, which is where an operator looks for the cause.
func TestCheckPrintsTheResponse(t *testing.T) {
	t.Parallel()
	for _, code := range []int{http.StatusOK, http.StatusServiceUnavailable} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			http.Error(w, "the reason", code)
		}))
		output, _ := start(t, "main", "", "-check", server.URL).exit()
		server.Close()
		if !strings.Contains(output, "the reason") {
			t.Errorf("status %d: got output %q, want the response's body", code, output)
		}
	}
}
