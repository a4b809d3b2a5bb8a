package tls

import (
	"bytes"
	"cmp"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/mldsa"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"time"
)

// pki provides certificates from a clone of the user's tls.Config. It ignores settings that would
// weaken mutual TLS 1.3. Settings that restrict which peers are accepted are applied in
// restrictions.go.
type pki struct {
	given  *tls.Config
	served atomic.Pointer[served] // the most recent GetCertificate result
}

// FromTLS returns credentials that secure streams with the user's PKI. Gossip packets are encrypted
// with keys derived from secrets, if there are any. Any peer with a certificate from that PKI is
// trusted, unless the given tls.Config excludes it. If that configuration lacks a required field,
// the error names it.
func FromTLS(given *tls.Config, secrets []string) (*Credentials, error) {
	p := &pki{given: given.Clone()}
	switch g := p.given; {
	case p.reloadsCAs() && g.GetConfigForClient == nil:
		return nil, errors.New("RootCAs and ClientCAs are both missing: the system's roots would admit any peer with a public certificate; " +
			"set one to this cluster's CA (it then serves as both), or return it from GetConfigForClient")
	case len(g.Certificates) == 0 && g.GetCertificate == nil:
		return nil, errors.New("there is no certificate for incoming connections: set Certificates or GetCertificate")
	case len(g.Certificates) == 0 && g.GetClientCertificate == nil:
		return nil, errors.New("there is no certificate for outgoing connections: set Certificates or GetClientCertificate")
	}
	c := &Credentials{provider: p}
	if len(secrets) > 0 {
		shared, err := FromSecrets(secrets)
		if err != nil {
			return nil, err
		}
		c.gossip, c.values = shared.gossip, shared.values
	}
	return c, nil
}

// config returns a new tls.Config with those of the user's settings that apply to both dialing and
// accepting.
func (p *pki) config() *tls.Config {
	g := p.given
	//nolint:staticcheck // Rand is deprecated, but crypto/tls still uses it, and Config.TLS lists it
	return &tls.Config{Certificates: g.Certificates, Rand: g.Rand, CurvePreferences: g.CurvePreferences, KeyLogWriter: g.KeyLogWriter}
}

func (p *pki) dialing() *tls.Config {
	c := p.config()
	c.GetClientCertificate = p.given.GetClientCertificate
	c.VerifyConnection = p.checkServer
	return c
}

func (p *pki) accepting(in *incoming) *tls.Config {
	c := p.config()
	p.restrictClient(c, in)
	c.Certificates = slices.Clone(c.Certificates)
	for i := range c.Certificates {
		c.Certificates[i].PrivateKey = waitingKey(c.Certificates[i].PrivateKey, in.wait)
	}
	if get := p.given.GetCertificate; get != nil {
		c.GetCertificate = func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
			defer in.wait()()
			cert, err := get(hello)
			if cert == nil || err != nil {
				return nil, err
			}
			own := *cert
			own.PrivateKey = waitingKey(own.PrivateKey, in.wait)
			p.served.Store(&served{&own, time.Now()})
			return &own, nil
		}
	}
	return c
}

// remoteKey wraps a private key whose type isn't from the standard library. Such a key may sign on
// another machine, so we let other handshakes run while it does.
type remoteKey struct {
	crypto.Signer
	wait func() (end func())
}

// SignMessage implements crypto.MessageSigner, which crypto/tls calls instead of Sign.
func (k remoteKey) SignMessage(rand io.Reader, message []byte, opts crypto.SignerOpts) ([]byte, error) {
	defer k.wait()()
	return crypto.SignMessage(k.Signer, rand, message, opts)
}

// waitingKey wraps key in a remoteKey, unless its type is from the standard library.
func waitingKey(key crypto.PrivateKey, wait func() (end func())) crypto.PrivateKey {
	switch key := key.(type) {
	case *ecdsa.PrivateKey, *rsa.PrivateKey, ed25519.PrivateKey, *mldsa.PrivateKey:
		return key
	case crypto.Signer:
		return remoteKey{key, wait}
	}
	return key
}

// authenticatorKeys returns the HMAC key with which a dialer proves membership in its ClientHello.
// With a PKI, that key is the cluster ID, since only members know it. The proof is optional,
// because new members don't know the ID yet.
func (p *pki) authenticatorKeys(self Subject) (keys [][]byte, required bool) {
	if self.Cluster.IsZero() {
		return nil, false
	}
	return [][]byte{self.Cluster[:]}, false
}

// certificate returns nil, because the user's tls.Config supplies the certificates.
func (p *pki) certificate(Subject) (*tls.Certificate, error) { return nil, nil }

func (p *pki) now() time.Time {
	if p.given.Time != nil {
		return p.given.Time()
	}
	return time.Now()
}

func (p *pki) verify(chain []*x509.Certificate, server bool, in *incoming) ([][]*x509.Certificate, error) {
	cas, err := p.authorities(in)
	if err != nil {
		return nil, err
	}
	return cas.verify(chain, server, p.now())
}

// verifyChain returns the paths from the leaf, chain[0], to one of the trusted roots. The remaining
// certificates may be in any order. Left to itself, crypto/x509 would search every path through an
// attacker's certificates, using keys of the attacker's choice, so we only give it certificates
// that descend from a root.
func verifyChain(chain []*x509.Certificate, roots *x509.CertPool, now time.Time, server bool) ([][]*x509.Certificate, error) {
	opts := x509.VerifyOptions{Roots: roots, CurrentTime: now, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}}
	genuine, err := descendants(chain, opts)
	if err != nil {
		return nil, err
	}
	opts.Intermediates = x509.NewCertPool()
	for _, cert := range genuine {
		opts.Intermediates.AddCert(cert)
	}
	opts.KeyUsages = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}
	if server {
		opts.KeyUsages = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
	}
	return chain[0].Verify(opts)
}

// descendants returns the certificates in chain that descend from opts.Roots, or an error if
// chain[0] isn't one of them. It works from the roots down, so it only verifies signatures with
// keys of genuine CAs. No certificate is checked twice against the same issuer name and key.
func descendants(chain []*x509.Certificate, opts x509.VerifyOptions) (genuine []*x509.Certificate, _ error) {
	type authority struct{ name, key string }
	of := func(c *x509.Certificate) authority {
		return authority{string(c.RawSubject), string(c.RawSubjectPublicKeyInfo)}
	}
	tried := map[authority]bool{} // issuers already checked against all unverified certificates
	var rest []*x509.Certificate  // certificates not yet known to descend from a root
	var fault error               // first error other than unknown issuer, such as an expiry
	for _, cert := range chain {
		paths, err := cert.Verify(opts)
		if err != nil {
			rest = append(rest, cert)
			if fault == nil && !errors.As(err, new(x509.UnknownAuthorityError)) {
				fault = err
			}
			continue
		}
		genuine = append(genuine, cert)
		// The current loop checks every certificate against the roots, so the next loop need not try this
		// root as an issuer again.
		tried[of(paths[0][len(paths[0])-1])] = true
	}
	for i := 0; i < len(genuine); i++ { // the slice grows as more certificates are verified
		issuer := genuine[i]
		if tried[of(issuer)] {
			continue
		}
		tried[of(issuer)] = true
		rest = slices.DeleteFunc(rest, func(cert *x509.Certificate) bool {
			signed := bytes.Equal(cert.RawIssuer, issuer.RawSubject) && cert.CheckSignatureFrom(issuer) == nil
			if signed {
				genuine = append(genuine, cert)
			}
			return signed
		})
	}
	if !slices.Contains(genuine, chain[0]) {
		return nil, cmp.Or(fault, error(x509.UnknownAuthorityError{Cert: chain[0]}))
	}
	return genuine, nil
}

// covers reports whether a process that presents the given certificate may use the given member
// name. A wildcard such as *.example.com matches one label under that domain. It also matches a
// bare label with no domain, and allows a trailing port, because a pod's default name looks like
// "shop-7d9f:7950".
func covers(leaf *x509.Certificate, name string) bool {
	host, _, err := net.SplitHostPort(name)
	if err != nil {
		host = name
	}
	label, domain, hasDomain := strings.Cut(host, ".")
	return slices.ContainsFunc(leaf.DNSNames, func(allowed string) bool {
		if parent, isWildcard := strings.CutPrefix(allowed, "*."); isWildcard {
			return label != "" && (!hasDomain || strings.EqualFold(domain, parent))
		}
		return strings.EqualFold(allowed, name)
	})
}

func (p *pki) verifySubject(leaf *x509.Certificate, peer Subject) error {
	if !covers(leaf, peer.Name) {
		return fmt.Errorf("its certificate is for %s, but it claims the name %q: the name must match one of the certificate's DNS names",
			formatNames(leaf.DNSNames), peer.Name)
	}
	return nil
}

const maxNamesShown = 8 // DNS names listed in an error message

func formatNames(names []string) string {
	if len(names) == 0 {
		return "no DNS name"
	}
	text := fmt.Sprintf("%q", names[:min(len(names), maxNamesShown)])
	if len(names) > maxNamesShown {
		text += " and more"
	}
	return text
}

// CheckOwn verifies this process's client certificate the way its peers will, so that mistakes
// surface at startup. It is a no-op when using a secret, and only checks that there are CAs if
// GetClientCertificate returns nil. It doesn't call GetCertificate, which needs a real handshake.
func (c *Credentials) CheckOwn(self Subject) error {
	p, ok := c.provider.(*pki)
	if !ok {
		return nil
	}
	if _, err := p.authorities(nil); err != nil {
		return err
	}
	own, err := p.own()
	if own == nil || err != nil {
		return err
	}
	chain, err := parseOwn(own)
	if err != nil {
		return err
	}
	for _, server := range []bool{true, false} {
		switch _, err := c.verify(chain, server, nil); {
		case uncovered(err) != nil:
			return fmt.Errorf("this process's own certificate would be refused by the others: %w; "+
				"check the CAs, and that the certificate's file includes its intermediate CAs", err)
		case err != nil:
			return fmt.Errorf("this process's own certificate would be refused by the others: %w", err)
		}
	}
	if !covers(chain[0], self.Name) {
		return fmt.Errorf("this process's certificate is for %s, and not for its Name %q: set Name to one of the certificate's DNS names; "+
			"processes that share a certificate need a wildcard in it, and names that match it",
			formatNames(chain[0].DNSNames), self.Name)
	}
	return nil
}

// parseOwn parses cert's chain. It returns an error if cert is nil or empty.
func parseOwn(cert *tls.Certificate) ([]*x509.Certificate, error) {
	if cert == nil || len(cert.Certificate) == 0 {
		return nil, errors.New("this process's certificate is empty")
	}
	var chain []*x509.Certificate
	for _, der := range cert.Certificate {
		parsed, err := x509.ParseCertificate(der)
		if err != nil {
			return nil, fmt.Errorf("this process's certificate: %w", err)
		}
		chain = append(chain, parsed)
	}
	return chain, nil
}

// own returns this process's client certificate, or nil if GetClientCertificate returns none.
func (p *pki) own() (*tls.Certificate, error) {
	if p.given.GetClientCertificate == nil {
		return &p.given.Certificates[0], nil
	}
	cert, err := p.given.GetClientCertificate(anyCertificate())
	if err != nil {
		return nil, fmt.Errorf("GetClientCertificate: %w", err)
	}
	return cert, nil
}

// HidesGetCertificate reports whether the user's GetCertificate is never called. Members send no
// server name (SNI), so crypto/tls prefers Certificates.
func (c *Credentials) HidesGetCertificate() bool {
	p, ok := c.provider.(*pki)
	return ok && len(p.given.Certificates) > 0 && p.given.GetCertificate != nil
}
