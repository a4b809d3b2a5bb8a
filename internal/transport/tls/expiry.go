package tls

import (
	"crypto/tls"
	"crypto/x509"
	"slices"
	"time"
)

// A certificate counts as expiring soon during the last tenth of its lifetime, but no earlier than
// maxNotice before it expires. No fixed window would suit both one-hour and one-year certificates,
// and automatic renewal usually happens before the last tenth.
const (
	noticeShare = 10
	maxNotice   = 30 * 24 * time.Hour
)

// Expiry describes when this process's certificates expire, including the CA certificates in their
// chains.
type Expiry struct {
	At time.Time // the earliest expiry; zero if no certificate is known
	// Due is the certificate that expires first among those that have expired or will expire soon. It
	// is nil if there are none.
	Due *x509.Certificate

	Expired bool

	// Uncovered holds the chains that this process presents but its own CAs don't cover. It is empty
	// unless those CAs are stale (see stale.go), or the certificate is bad.
	Uncovered []*x509.Certificate
	// ReloadsCAs is true if each handshake gets the current CAs, so that a restart would change
	// nothing.
	ReloadsCAs bool
	// NoCAs explains why the current CAs are unavailable, in which case every peer is rejected.
	NoCAs error
}

// CanExpire reports whether the certificates come from the user's PKI. Certificates derived from a
// secret never expire.
func (c *Credentials) CanExpire() bool {
	_, ok := c.provider.(*pki)
	return ok
}

// OwnExpiry reports on the certificates that this process would currently present. It calls the
// user's GetClientCertificate and GetConfigForClient, which may block.
func (c *Credentials) OwnExpiry() Expiry {
	p, ok := c.provider.(*pki)
	if !ok {
		return Expiry{}
	}
	cas, err := p.authorities(nil)
	if err != nil {
		return Expiry{ReloadsCAs: true, NoCAs: err}
	}
	client, _ := p.own() // ignore the error, since every dial already reports it
	server, now := p.serverCertificate(), p.now()
	e := expiryOf(slices.Concat(cas.ownPath(client, asServer, now), cas.ownPath(server, asClient, now)), now)
	e.Uncovered = slices.Concat(cas.ownUncovered(client, asServer, now), cas.ownUncovered(server, asClient, now))
	e.ReloadsCAs = p.reloadsCAs()
	return e
}

func expiryOf(certs []*x509.Certificate, now time.Time) (e Expiry) {
	if len(certs) == 0 {
		return e
	}
	e.At = earliestExpiry(certs)
	e.Expired = now.After(e.At)
	for _, cert := range slices.SortedStableFunc(slices.Values(certs), compareExpiry) {
		notice := min(cert.NotAfter.Sub(cert.NotBefore)/noticeShare, maxNotice)
		if cert.NotAfter.Sub(now) <= notice {
			e.Due = cert
			break
		}
	}
	return e
}

// ownPath returns the chain from cert to a root, as a peer would build it. server is true if that
// peer is the accepting side. Any unrelated certificates bundled with cert are ignored.
func (a authorities) ownPath(cert *tls.Certificate, server bool, now time.Time) []*x509.Certificate {
	chain, err := parseOwn(cert)
	if err != nil {
		return nil
	}
	// If the chain has expired, fall back to verifying it as of the time the leaf was issued.
	for _, at := range []time.Time{now, chain[0].NotBefore} {
		if paths, err := verifyChain(chain, a.roots(server), at, server); err == nil {
			return longestLived(paths)
		}
	}
	return chain[:1]
}

// served is a cached result of the user's GetCertificate.
type served struct {
	cert *tls.Certificate
	at   time.Time
}

// servedTTL is how long a cached GetCertificate result is trusted. If nobody has dialed this
// process for longer than that, the user may have renewed the certificate in the meantime.
const servedTTL = time.Minute

// serverCertificate returns the certificate that dialers see, or nil if it is not known.
func (p *pki) serverCertificate() *tls.Certificate {
	// Members send no server name (SNI), so crypto/tls prefers Certificates over GetCertificate.
	if len(p.given.Certificates) > 0 {
		return &p.given.Certificates[0]
	}
	if s := p.served.Load(); s != nil && time.Since(s.at) < servedTTL {
		return s.cert
	}
	return nil
}

// ValidFor returns the time until the peer's certificate, or a CA certificate in its chain,
// expires.
func (c *Conn) ValidFor() (d time.Duration, expires bool) {
	p, ok := c.provider.(*pki)
	if !ok {
		return 0, false
	}
	return c.validUntil.Sub(p.now()), true
}

func longestLived(paths [][]*x509.Certificate) []*x509.Certificate {
	return slices.MaxFunc(paths, func(a, b []*x509.Certificate) int { return earliestExpiry(a).Compare(earliestExpiry(b)) })
}

func earliestExpiry(path []*x509.Certificate) time.Time {
	return slices.MinFunc(path, compareExpiry).NotAfter
}

func compareExpiry(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) }
