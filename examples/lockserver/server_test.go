package main

import (
	"bufio"
	"context"
	"net"
	"net/http"
	"os"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
	"github.com/godistlock/distlock/internal/sim/simnet"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// awaitLine skips the lines that begin with skip. The next one must begin with word, and awaitLine
// returns its rest.
func awaitLine(t *testing.T, lines *bufio.Scanner, skip, word string) string {
	t.Helper()
	for lines.Scan() {
		first, rest, _ := strings.Cut(lines.Text(), " ")
		if first == word {
			return rest
		}
		if first != skip {
			break
		}
	}
	t.Fatalf("got the line %q and the error %v, want %q", lines.Text(), lines.Err(), word)
	return ""
}

// serve starts a server on a simulated network, so that virtual time works. call sends it a
// request, and returns the lines of the response.
func serve(t *testing.T, locks distlock.Locker) (call func(method, query string, status int) *bufio.Scanner) {
	host := simnet.New(1).Host("127.0.0.1")
	listener, _, err := host.Listen("127.0.0.1:0")
	check(t, err)
	web := &http.Server{Handler: (&server{locks: locks, delay: time.Minute}).routes(http.NotFoundHandler())}
	go web.Serve(listener) // returns on Close
	t.Cleanup(func() { web.Close() })
	client := &http.Client{
		Transport: &http.Transport{DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) { return host.Dial(ctx, addr) }},
		Timeout:   30 * time.Second, // less than the delay, which a release must skip
	}
	return func(method, query string, status int) *bufio.Scanner {
		t.Helper()
		request, err := http.NewRequestWithContext(t.Context(), method, "http://"+listener.Addr().String()+"/lock?"+query, nil)
		check(t, err)
		response, err := client.Do(request)
		check(t, err)
		t.Cleanup(func() { response.Body.Close() })
		if response.StatusCode != status {
			t.Fatalf("%s %s: got %s, want %d", method, query, response.Status, status)
		}
		return bufio.NewScanner(response.Body)
	}
}

func TestProtocol(t *testing.T) { synctest.Test(t, testProtocol) }

func testProtocol(t *testing.T) {
	locks := distlocktest.NewLocker(t)
	call := serve(t, locks)
	call("POST", "", http.StatusBadRequest)
	awaitLine(t, call("POST", "key="+strings.Repeat("k", 2000), http.StatusOK), "waiting", "ended")

	first := call("POST", "key=k", http.StatusOK)
	fence := awaitLine(t, first, "waiting", "held")
	second := call("POST", "key=k", http.StatusOK)
	call("DELETE", "key=other&fence="+fence, http.StatusGone)
	call("DELETE", "key=k&fence="+fence, http.StatusNoContent)
	awaitLine(t, first, "held", "ended")
	awaitLine(t, second, "waiting", "held")
	call("DELETE", "key=k&fence="+fence, http.StatusGone)
	if held := locks.Held(); len(held) != 1 {
		t.Errorf("after a repeated release, the server holds %q", held)
	}
	locks.Lose()
	awaitLine(t, second, "held", "ended")
}

func TestPageShowsTheTestedPython(t *testing.T) {
	read := func(path string) string {
		text, err := os.ReadFile(path)
		check(t, err)
		return strings.ReplaceAll(string(text), "\r\n", "\n") // Git on Windows may write CRLF
	}
	block := regexp.MustCompile("(?s)```python\n(.*?)```").FindStringSubmatch(read("README.md"))
	tested := strings.ReplaceAll(read("testdata/worker.py"), "\n    ", "\n")
	if block == nil || !strings.Contains(tested, block[1]) {
		t.Errorf("testdata/worker.py lacks the code of the page: %q", block)
	}
}
