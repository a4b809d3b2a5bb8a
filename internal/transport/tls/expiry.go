package tls

import (
	"crypto/tls"
	"crypto/x509"
	"slices"
	"time"
)

// A certificate expires soon in the last tenth of its lifetime, and for at most maxNotice. A fixed
// time would not fit both an hour and a year, and automatic renewals usually come earlier.
const (
	noticeShare = 10
	maxNotice   = 30 * 24 * time.Hour
)

// Expiry describes the end of this process's certificates, including those of their authorities.
type Expiry struct {
	At  time.Time         // the first end; zero if no certificate is known
	Due *x509.Certificate // the first that expires soon or has expired; nil if there is none

	Expired bool
}

// CanExpire reports whether the certificates are the user's. Those of a secret never expire.
func (c *Credentials) CanExpire() bool {
	_, ok := c.provider.(*pki)
	return ok
}

// OwnExpiry examines the certificates that this process would show now. It calls the user's
// GetClientCertificate, which may block.
func (c *Credentials) OwnExpiry() Expiry {
	p, ok := c.provider.(*pki)
	if !ok {
		return Expiry{}
	}
	client, _ := p.own() // each dial reports the error
	return expiryOf(slices.Concat(p.ownPath(client, asServer), p.ownPath(p.serverCertificate(), asClient)), p.now())
}

func expiryOf(certs []*x509.Certificate, now time.Time) (e Expiry) {
	if len(certs) == 0 {
		return e
	}
	e.At = endOf(certs)
	e.Expired = now.After(e.At)
	for _, cert := range slices.SortedStableFunc(slices.Values(certs), compareEnds) {
		notice := min(cert.NotAfter.Sub(cert.NotBefore)/noticeShare, maxNotice)
		if cert.NotAfter.Sub(now) <= notice {
			e.Due = cert
			break
		}
	}
	return e
}

// ownPath returns the path from cert to a root, as a peer on the given side finds it. Other
// certificates in the same file do not count.
func (p *pki) ownPath(cert *tls.Certificate, server bool) []*x509.Certificate {
	chain, err := parseOwn(cert)
	if err != nil {
		return nil
	}
	// A path that has expired was still valid at the time of issue.
	for _, at := range []time.Time{p.now(), chain[0].NotBefore} {
		if paths, err := verifyChain(chain, p.roots(server), at, server); err == nil {
			return longestLived(paths)
		}
	}
	return chain[:1]
}

// served is a result of the user's GetCertificate.
type served struct {
	cert *tls.Certificate
	at   time.Time
}

// servedFor is how long such a result counts. The user may have renewed the certificate of a
// process that nobody has dialed since.
const servedFor = time.Minute

// serverCertificate returns the certificate that dialers see, or nil if it is not known.
func (p *pki) serverCertificate() *tls.Certificate {
	if len(p.given.Certificates) > 0 { // crypto/tls prefers it, because members send no server name
		return &p.given.Certificates[0]
	}
	if s := p.served.Load(); s != nil && time.Since(s.at) < servedFor {
		return s.cert
	}
	return nil
}

// ValidFor returns the time until the peer's certificate, or one of its authorities, expires.
func (c *Conn) ValidFor() (d time.Duration, expires bool) {
	p, ok := c.provider.(*pki)
	if !ok {
		return 0, false
	}
	return c.validUntil.Sub(p.now()), true
}

func longestLived(paths [][]*x509.Certificate) []*x509.Certificate {
	return slices.MaxFunc(paths, func(a, b []*x509.Certificate) int { return endOf(a).Compare(endOf(b)) })
}

func endOf(path []*x509.Certificate) time.Time { return slices.MinFunc(path, compareEnds).NotAfter }

func compareEnds(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) }
