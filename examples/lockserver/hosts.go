package main

import (
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
)

// checkHost protects next from DNS rebinding, where a web page points its own domain at this server
// to pass the same-origin check. Only the Host header reveals this. Remote programs such as
// Prometheus may use any name: unlike a browser performing an action, they send no Origin.
func checkHost(names []string, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		local, _ := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
		isRemoteProgram := local != nil && !local.IP.IsLoopback() && r.Header.Get("Origin") == ""
		if host := hostOf(r.Host); !isRemoteProgram && !isOwnHost(host, names) {
			http.Error(w, fmt.Sprintf("%q is no name of this server; use its IP address, or add the name to -hosts", host), http.StatusForbidden)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// isOwnHost reports whether host is one of names, or does not depend on an untrusted DNS server.
func isOwnHost(host string, names []string) bool {
	if _, err := netip.ParseAddr(host); err == nil {
		return true
	}
	if host == "" || host == "localhost" || strings.HasSuffix(host, ".localhost") {
		return true
	}
	return slices.ContainsFunc(names, func(name string) bool { return hostOf(name) == host })
}

// hostOf returns addr in lowercase, without a port or trailing dot.
func hostOf(addr string) string {
	host := (&url.URL{Host: strings.TrimSpace(addr)}).Hostname()
	return strings.ToLower(strings.TrimSuffix(host, "."))
}
