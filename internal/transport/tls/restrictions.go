package tls

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"strings"
)

// One authority often serves many services, and the user's tls.Config then says which of them are
// members. Package crypto/tls cannot apply those fields, because this package verifies the chain in
// its place. So this file applies them, after that verification: an outsider's certificate never
// reaches the user's code.

// checkServer returns an error if the user's settings exclude a process that was dialed.
func (p *pki) checkServer(s tls.ConnectionState) error {
	s.ServerName = p.given.ServerName
	if s.ServerName != "" && !p.given.InsecureSkipVerify {
		if err := s.PeerCertificates[0].VerifyHostname(s.ServerName); err != nil {
			return fmt.Errorf("ServerName: %w", err)
		}
	}
	return runCallbacks(p.given, s)
}

// restrictClient makes c, the configuration of one incoming handshake, apply the user's settings.
func (p *pki) restrictClient(c *tls.Config, wait func() (end func())) {
	g := p.given
	if g.GetConfigForClient == nil && g.VerifyPeerCertificate == nil && g.VerifyConnection == nil {
		return
	}
	var hello *tls.ClientHelloInfo
	c.GetConfigForClient = func(h *tls.ClientHelloInfo) (*tls.Config, error) {
		hello = h
		return nil, nil
	}
	c.VerifyConnection = func(s tls.ConnectionState) error {
		defer wait()() // the user's code may ask another machine, as for a revocation
		if err := runCallbacks(g, s); err != nil {
			return err
		}
		if err := p.checkConfigForClient(hello, s); err != nil {
			return fmt.Errorf("GetConfigForClient: %w", err)
		}
		return nil
	}
}

// checkConfigForClient applies the result of GetConfigForClient as a further condition. It admits
// nobody, because a web server that shares the tls.Config may return its customers' authority.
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

// runCallbacks calls the two Verify functions of conf, in the order of package crypto/tls.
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

// DropUnfitServerName removes a ServerName that cannot stand for all members, and returns the
// reason. Such a name is meant for another use of the tls.Config, and no cluster could form with
// it. Call it before the first handshake.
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
		reason = fmt.Sprintf("this process's certificate is for %s, and not for %q", listed(leaf.DNSNames), name)
	default:
		return ""
	}
	p.given.ServerName = ""
	return reason
}

// likelyServerLeaf returns the certificate that dialers will see, or nil. GetCertificate needs a
// real handshake, so the client certificate stands in for its result.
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
