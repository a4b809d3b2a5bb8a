package demo

import (
	"context"
	"net"
	"net/http"
	"net/http/httputil"
	"slices"
	"sync"
	"time"
)

const dashboardPath = "/debug/locks/"

// serveDashboard serves handler on a free loopback port until stop is called.
func serveDashboard(handler http.Handler) (addr string, stop func(), err error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", nil, err
	}
	mux := http.NewServeMux()
	mux.Handle(dashboardPath, handler)
	server := &http.Server{Handler: mux, ReadHeaderTimeout: 5 * time.Second}
	var wg sync.WaitGroup
	wg.Go(func() { _ = server.Serve(listener) }) // ended by stop
	return listener.Addr().String(), func() { server.Close(); wg.Wait() }, nil
}

// balancer is the load balancer of the shops. Every shop shows the whole cluster, so the page
// stays reachable while the demo kills or pauses a shop.
type balancer struct{ show *show }

// shopTransport gives up on a shop that the demo pauses during a request.
var shopTransport = &http.Transport{ResponseHeaderTimeout: 1500 * time.Millisecond}

func (b balancer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), joinTime)
	defer cancel()
	proxy := httputil.ReverseProxy{
		Rewrite: func(*httputil.ProxyRequest) {}, Transport: b,
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, err error) {
			http.Error(w, err.Error(), http.StatusBadGateway)
		},
	}
	proxy.ServeHTTP(w, r.WithContext(ctx))
}

// RoundTrip sends r to the first shop that runs. It retries a GET until the context of r ends.
func (b balancer) RoundTrip(r *http.Request) (*http.Response, error) {
	for {
		out := r.Clone(r.Context())
		if err := b.show.until(r.Context(), joinTime, "a shop serves the dashboard", func() bool {
			i := slices.IndexFunc(b.show.members, func(m *member) bool { return m.joined && !m.killed && !m.paused })
			if i >= 0 {
				out.URL.Scheme, out.URL.Host = "http", b.show.members[i].dashboard
			}
			return i >= 0
		}); err != nil {
			return nil, err
		}
		answer, err := shopTransport.RoundTrip(out)
		if err == nil || r.Method != http.MethodGet || r.Context().Err() != nil {
			return answer, err
		}
		time.Sleep(statusPeriod)
	}
}
