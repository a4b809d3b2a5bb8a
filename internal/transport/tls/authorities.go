package tls

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"time"
)

// The CAs are either fixed, in RootCAs and ClientCAs, or come from GetConfigForClient at each
// handshake. crypto/tls has no callback for a dialer's CAs, so that one serves both directions.

// authorities holds the CAs that are trusted at one moment. Neither pool is nil, which crypto/x509
// would take to mean the system's roots.
type authorities struct{ ofServers, ofClients *x509.CertPool }

// incoming describes an incoming handshake to the code that verifies its peer.
type incoming struct {
	hello *tls.ClientHelloInfo
	wait  func() (end func()) // see provider.accepting
}

// reloadsCAs reports whether the CAs come from GetConfigForClient.
func (p *pki) reloadsCAs() bool { return p.given.RootCAs == nil && p.given.ClientCAs == nil }

// authorities returns the current CAs. in is nil outside an incoming handshake. It may run user
// code, which may block.
func (p *pki) authorities(in *incoming) (authorities, error) {
	conf := p.given
	if p.reloadsCAs() {
		var err error
		if conf, err = p.currentConfig(in); err != nil {
			return authorities{}, fmt.Errorf("GetConfigForClient: %w", err)
		}
	}
	if conf == nil || conf.RootCAs == nil && conf.ClientCAs == nil {
		return authorities{}, errNoCAs
	}
	return authorities{ofServers: cmp.Or(conf.RootCAs, conf.ClientCAs), ofClients: cmp.Or(conf.ClientCAs, conf.RootCAs)}, nil
}

var errNoCAs = errors.New("RootCAs and ClientCAs are both missing, and GetConfigForClient returned neither: set one to this cluster's CA")

// currentConfig calls the user's GetConfigForClient.
func (p *pki) currentConfig(in *incoming) (_ *tls.Config, err error) {
	if in != nil {
		defer in.wait()()
		return p.given.GetConfigForClient(in.hello)
	}
	defer func() { // a callback that was written for a web server may use the hello's Conn or Context
		if value := recover(); value != nil {
			err = fmt.Errorf("it panicked, perhaps because its ClientHelloInfo is empty outside incoming handshakes: %v", value)
		}
	}()
	return p.given.GetConfigForClient(new(tls.ClientHelloInfo))
}

// roots returns the CAs for a peer's certificate. server is true on the accepting side.
func (a authorities) roots(server bool) *x509.CertPool {
	if server {
		return a.ofClients
	}
	return a.ofServers
}

// verify is like verifyChain, but marks the errors that newer CAs could fix.
func (a authorities) verify(chain []*x509.Certificate, server bool, now time.Time) ([][]*x509.Certificate, error) {
	paths, err := verifyChain(chain, a.roots(server), now, server)
	if err != nil && blamesCAs(err, chain, now) {
		return nil, &uncoveredError{err, chain}
	}
	return paths, err
}
