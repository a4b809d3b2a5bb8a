package main

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestForeignHostIsRefused(t *testing.T) {
	routes := (&server{hosts: []string{"locks:7960"}}).routes(http.NotFoundHandler())
	for _, c := range []struct {
		local, host, origin string
		refused             bool
	}{
		{"127.0.0.1", "127.0.0.1:7960", "", false},
		{"::1", "[::1]:7960", "", false},
		{"127.0.0.1", "localhost:7960", "http://localhost:7960", false},
		{"127.0.0.1", "Locks.", "", false},
		{"127.0.0.1", "other.test:7960", "", true},
		{"127.0.0.1", "localhost.other.test", "http://localhost.other.test", true},
		{"192.0.2.1", "other.test", "", false},
		{"192.0.2.1", "other.test", "http://other.test", true},
	} {
		for path, method := range map[string]string{"/lock": "POST", "/keys": "GET"} {
			ctx := context.WithValue(t.Context(), http.LocalAddrContextKey, &net.TCPAddr{IP: net.ParseIP(c.local)})
			request, response := httptest.NewRequestWithContext(ctx, method, path, nil), httptest.NewRecorder()
			request.Host = c.host
			request.Header.Set("Origin", c.origin)
			routes.ServeHTTP(response, request)
			if (response.Code == http.StatusForbidden) != c.refused {
				t.Errorf("%s %+v: got %d %q, want forbidden = %t", path, c, response.Code, response.Body, c.refused)
			}
		}
	}
}
