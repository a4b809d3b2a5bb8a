// Package routertest mounts the dashboard in ServeMux, chi, gin and echo.
package routertest

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"testing"

	"github.com/gin-gonic/gin"
	"github.com/go-chi/chi/v5"
	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
	"github.com/labstack/echo/v4"
)

const prefix = "/debug/locks"

// mount is a router with the handler at one pattern.
type mount struct {
	name   string
	router http.Handler
	pages  []string // the addresses at which a user finds the page
	named  bool     // the router redirects prefix, or sets Request.Pattern
}

func mounts(h http.Handler) []mount {
	gin.SetMode(gin.ReleaseMode)
	serveMux := func(pattern string) http.Handler { r := http.NewServeMux(); r.Handle(pattern, h); return r }
	chiHandle := func(pattern string) http.Handler { r := chi.NewRouter(); r.Handle(pattern, h); return r }
	chiMount := func(pattern string) http.Handler { r := chi.NewRouter(); r.Mount(pattern, h); return r }
	ginAny := func(pattern string) http.Handler { r := gin.New(); r.Any(pattern, gin.WrapH(h)); return r }
	echoAny := func(pattern string) http.Handler { r := echo.New(); r.Any(pattern, echo.WrapHandler(h)); return r }
	bare, slash, both := []string{prefix}, []string{prefix + "/"}, []string{prefix, prefix + "/"}
	return []mount{
		{"ServeMux", serveMux(prefix + "/"), both, true},
		{"ServeMux, one path", serveMux(prefix), bare, true},
		{"chi Mount", chiMount(prefix), both, true},
		{"chi Mount with slash", chiMount(prefix + "/"), slash, true},
		{"chi wildcard", chiHandle(prefix + "/*"), slash, true},
		{"chi, one path", chiHandle(prefix), bare, true},
		{"gin", ginAny(prefix + "/*any"), both, true},
		{"gin, one path", ginAny(prefix), both, false},
		{"echo", echoAny(prefix + "*"), both, false},
		{"echo with slash", echoAny(prefix + "/*"), slash, true},
		{"echo, one path", echoAny(prefix), bare, false},
	}
}

// The test sends the requests of the page's script, through a proxy that passes on Host.
func TestPageWorksInEachRouter(t *testing.T) {
	c := distlocktest.New(t, 1, func(_ int, cfg *distlock.Config) {
		cfg.OpenDashboard = false
		cfg.Operator = func(*http.Request) (string, error) { return "anna", nil }
	}).Member(0)
	for _, m := range mounts(c.Handler()) {
		t.Run(m.name, func(t *testing.T) {
			front := proxyFor(t, m.router)
			for i, path := range m.pages {
				page := want(t, "GET", front+path, "", 200, "<!doctype html>", "Accept: text/html")
				endpoint := page + "?endpoint="
				if strings.HasSuffix(page, "/") {
					endpoint = page
					want(t, "GET", page+"ready", "", 404, "unknown endpoint")
				}
				if m.named || endpoint == page {
					want(t, "GET", page, "", 200, "Locks are granted")
				} else {
					want(t, "GET", page, "", 404, "add a trailing slash or ?endpoint=")
					want(t, "GET", endpoint, "", 200, "Locks are granted")
				}
				want(t, "GET", endpoint+"overview", "", 200, `"proven":true`)

				lock, err := c.Lock(t.Context(), fmt.Sprint(m.name, i))
				if err != nil {
					t.Fatal(err)
				}
				form := url.Values{"key": {lock.Key()}, "fence": {fmt.Sprint(uint64(lock.Fence()))}}.Encode()
				want(t, "POST", endpoint+"unlock", form, 403, "cross-origin", "Origin: http://other.test")
				want(t, "POST", endpoint+"unlock", form, 204, "", "Origin: "+front)
				<-lock.Done()
			}
		})
	}
}

// proxyFor returns the address of a proxy in front of h.
func proxyFor(t *testing.T, h http.Handler) string {
	backend := httptest.NewServer(h)
	t.Cleanup(backend.Close)
	target := &url.URL{Scheme: "http", Host: backend.Listener.Addr().String()}
	front := httptest.NewServer(httputil.NewSingleHostReverseProxy(target))
	t.Cleanup(front.Close)
	return front.URL
}

// want sends a request and checks the answer. It returns the address after all redirects.
func want(t *testing.T, method, address, form string, status int, text string, headers ...string) string {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), method, address, strings.NewReader(form))
	if err != nil {
		t.Fatal(err)
	}
	for _, header := range append(headers, "Content-Type: application/x-www-form-urlencoded") {
		name, value, _ := strings.Cut(header, ": ")
		r.Header.Set(name, value)
	}
	answer, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	body, err := io.ReadAll(answer.Body)
	if err != nil || answer.StatusCode != status || !strings.Contains(string(body), text) {
		t.Fatalf("%s %s: %s %.200q, %v; want %d %q", method, address, answer.Status, body, err, status, text)
	}
	return answer.Request.URL.String()
}
