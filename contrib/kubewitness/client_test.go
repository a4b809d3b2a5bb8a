package kubewitness

import (
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
)

const leaseAnswer = `{"metadata": {"uid": "u", "resourceVersion": "1", "annotations": {"distlock/record": "one"}}}`

// serveOn returns the mount for a new server on a loopback address.
func serveOn(t *testing.T, host string, handle http.HandlerFunc) mount {
	l, err := net.Listen("tcp", net.JoinHostPort(host, "0"))
	if err != nil {
		t.Skipf("this machine lacks the address %s: %v", host, err)
	}
	ca := newAuthority(t)
	s := &httptest.Server{Listener: l, Config: &http.Server{Handler: handle}, TLS: ca.config}
	s.StartTLS()
	t.Cleanup(s.Close)
	return mountAt(t, l.Addr().String(), ca)
}

func TestIPv6Host(t *testing.T) {
	m := serveOn(t, "::1", func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, leaseAnswer) })
	holds(t, m.witness(t), "one")
}

func TestStrangeAnswersAreErrors(t *testing.T) {
	for name, c := range map[string]struct {
		code     int
		header   http.Header
		body     string
		want     string
		requests int32
	}{
		"page of a proxy":     {200, nil, "<html>", "decoding the response", 1},
		"no Lease":            {200, nil, "{}", "no UID", 1},
		"cut off":             {200, http.Header{"Content-Length": {"1000"}}, leaseAnswer, "unexpected EOF", 1},
		"too long":            {200, nil, leaseAnswer + strings.Repeat(" ", 16<<20), "longer than", 1},
		"redirect":            {307, http.Header{"Location": {"/other"}}, "", "status 307", 1},
		"no Retry-After":      {503, nil, "no upstream", "no upstream", 1},
		"invalid Retry-After": {429, http.Header{"Retry-After": {"-1"}}, "", "status 429", 1},
		"endless Retry-After": {429, http.Header{"Retry-After": {"0"}}, "", "status 429", 11},
		"final refusal":       {403, http.Header{"Retry-After": {"0"}}, "", "RoleBinding", 1},
	} {
		t.Run(name, func(t *testing.T) {
			var requests atomic.Int32
			m := serveOn(t, "127.0.0.1", func(w http.ResponseWriter, _ *http.Request) {
				requests.Add(1)
				maps.Copy(w.Header(), c.header)
				w.WriteHeader(c.code)
				io.WriteString(w, c.body)
			})
			wantError(t, swapError(t.Context(), m.witness(t), "u/1"), c.want)
			if n := requests.Load(); n != c.requests {
				t.Errorf("%d requests; want %d", n, c.requests)
			}
		})
	}
}

// Calls overlap while the server is slow. Each connection that they leave behind would cost the
// leader one attempt when that server dies.
func TestOverlappingCallsLeaveOneConnection(t *testing.T) {
	const calls = 4
	var seen sync.Map // the addresses of the client's connections
	var reused atomic.Int32
	arrived, answer := make(chan struct{}), make(chan struct{})
	w := serveOn(t, "127.0.0.1", func(w http.ResponseWriter, r *http.Request) {
		if _, isOld := seen.LoadOrStore(r.RemoteAddr, true); isOld {
			reused.Add(1)
		}
		arrived <- struct{}{}
		<-answer
		io.WriteString(w, leaseAnswer)
	}).witness(t)
	for range 2 {
		var callers sync.WaitGroup
		for range calls {
			callers.Go(func() {
				if err := loadError(t.Context(), w); err != nil {
					t.Error(err)
				}
			})
			<-arrived
		}
		for range calls {
			answer <- struct{}{}
		}
		callers.Wait()
	}
	if n := reused.Load(); n != 1 {
		t.Errorf("the second round has used %d connections of the first; want 1", n)
	}
}
