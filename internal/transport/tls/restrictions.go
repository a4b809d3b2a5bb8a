package tls

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"strings"
)

// One CA often serves many services, and the user's tls.Config then determines which of them are
// members. crypto/tls can't apply those restrictions, because this package takes over chain
// verification from it. This file applies them instead, after the chain is verified, so an
// untrusted certificate never reaches the user's code.

// checkServer returns an error if the user's settings exclude the process that we dialed.
func (p *pki) checkServer(s tls.ConnectionState) error {
	s.ServerName = p.given.ServerName
	if s.ServerName != "" && !p.given.InsecureSkipVerify {
		if err := s.PeerCertificates[0].VerifyHostname(s.ServerName); err != nil {
			return fmt.Errorf("ServerName: %w", err)
		}
	}
	return runCallbacks(p.given, s)
}

// restrictClient adds the user's restrictions to c, the configuration for one incoming handshake.
func (p *pki) restrictClient(c *tls.Config, in *incoming) {
	g := p.given
	if g.GetConfigForClient == nil && g.VerifyPeerCertificate == nil && g.VerifyConnection == nil {
		return
	}
	c.VerifyConnection = func(s tls.ConnectionState) error {
		defer in.wait()() // user code may do network I/O, such as a revocation check
		if err := runCallbacks(g, s); err != nil {
			return err
		}
		if err := p.checkConfigForClient(in.hello, s); err != nil {
			return fmt.Errorf("GetConfigForClient: %w", err)
		}
		return nil
	}
}

// checkConfigForClient checks the peer against the tls.Config that the user's GetConfigForClient
// returns. Beside fixed CAs, that configuration can only reject more peers, never admit additional
// ones. This matters if the callback is shared with a web server: it may return a CA that issues
// certificates to customers, who must not become members.
func (p *pki) checkConfigForClient(hello *tls.ClientHelloInfo, s tls.ConnectionState) error {
	if p.given.GetConfigForClient == nil {
		return nil
	}
	conf, err := p.given.GetConfigForClient(hello)
	if conf == nil || err != nil {
		return err
	}
	if conf.ClientCAs != nil {
		s.VerifiedChains, err = verifyChain(s.PeerCertificates, conf.ClientCAs, p.now(), true)
		if err != nil {
			return err
		}
	}
	return runCallbacks(conf, s)
}

// runCallbacks calls conf's VerifyPeerCertificate and VerifyConnection, in the same order as
// crypto/tls.
func runCallbacks(conf *tls.Config, s tls.ConnectionState) error {
	if conf.VerifyPeerCertificate != nil {
		var raw [][]byte
		for _, cert := range s.PeerCertificates {
			raw = append(raw, cert.Raw)
		}
		if err := conf.VerifyPeerCertificate(raw, s.VerifiedChains); err != nil {
			return fmt.Errorf("VerifyPeerCertificate: %w", err)
		}
	}
	if conf.VerifyConnection != nil {
		if err := conf.VerifyConnection(s); err != nil {
			return fmt.Errorf("VerifyConnection: %w", err)
		}
	}
	return nil
}

// DropUnfitServerName clears the ServerName in our copy of the user's tls.Config if some member's
// certificate can't match that name. No cluster could form with such a name, so we assume that it
// is meant for another use of the tls.Config. The result explains why the name was cleared, or is
// "" if it was kept. Call this before the first handshake.
func (c *Credentials) DropUnfitServerName(self Subject) (reason string) {
	p, ok := c.provider.(*pki)
	if !ok || p.given.ServerName == "" || p.given.InsecureSkipVerify {
		return ""
	}
	name := p.given.ServerName
	switch leaf := p.likelyServerLeaf(); {
	case strings.EqualFold(name, self.Name):
		reason = fmt.Sprintf("%q is the Name of this process alone", name)
	case leaf != nil && leaf.VerifyHostname(name) != nil:
		reason = fmt.Sprintf("this process's certificate is for %s, and not for %q", formatNames(leaf.DNSNames), name)
	default:
		return ""
	}
	p.given.ServerName = ""
	return reason
}

// likelyServerLeaf returns the certificate that dialers will probably see, or nil. The user's
// GetCertificate can only be called during a real handshake, so until its result is known, we
// assume that this process presents its client certificate to dialers too.
func (p *pki) likelyServerLeaf() *x509.Certificate {
	cert := p.serverCertificate()
	if cert == nil {
		cert, _ = p.own() // CheckOwn reports the error
	}
	chain, err := parseOwn(cert)
	if err != nil {
		return nil
	}
	return chain[0]
}
