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
	shop := start(t, "main", "127.0.0.1:0", "-insecure", "-bind", addrs[0], "-peers", addrs[1], "-join", "1h")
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

func TestOnlyProbesArePublic(t *testing.T) {
	t.Parallel()
	addrs := freeAddrs(t, 2)
	shop := start(t, "main", addrs[0], "-bind", addrs[1], "-expect", "1")
	shop.waitUntilServing(t)
	for _, url := range []string{
		shop.status + "/startupz", shop.status + "/readyz", shop.status + "/livez",
		shop.web + "/readyz", shop.web + "/livez",
	} {
		within(t, 5*time.Second, url+" responds with 200", func() bool { return get("http://"+url) == nil })
	}
	for _, url := range []string{shop.status + "/status", shop.status + "/metrics"} {
		if err := get("http://" + url); err == nil || !strings.Contains(err.Error(), "403 Forbidden") {
			t.Errorf("%s: got %v, want 403", url, err)
		}
	}
	for _, url := range []string{shop.status + "/nowhere", shop.web + "/status", shop.web + "/keys", shop.web + "/"} {
		if err := get("http://" + url); err == nil || !strings.Contains(err.Error(), "404 Not Found") {
			t.Errorf("%s: got %v, want 404", url, err)
		}
	}
}

// -check is the health check of a container that has no other program.
func TestCheck(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if uri := r.URL.RequestURI(); uri != "/good" && uri != "/good?tags=a,b" {
			http.NotFound(w, r)
		}
	}))
	defer server.Close()
	good, bad := server.URL+"/good", server.URL+"/bad"
	for urls, passes := range map[string]bool{
		good: true, bad: false, good + "," + good: true, good + "," + bad: false,
		good + "?tags=a,b": true, // a comma can also be part of a single URL
	} {
		if output, err := start(t, "main", "", "-check", urls).exit(); (err == nil) != passes {
			t.Errorf("-check %s: %v: %s", urls, err, output)
		}
	}
	if output, err := start(t, "main", "", "-check", "http://"+freeAddrs(t, 1)[0]).exit(); err == nil {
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

// Replicas that have lost their flags would each sell the same stock.
func TestAShopWithoutSettingsDoesNotStart(t *testing.T) {
	if output, err := start(t, "main", "127.0.0.1:0").exit(); err == nil || !strings.Contains(output, "DISTLOCK_EXPECT=1") {
		t.Errorf("got %v and the output %q, want a failure that names DISTLOCK_EXPECT=1", err, output)
	}
}
