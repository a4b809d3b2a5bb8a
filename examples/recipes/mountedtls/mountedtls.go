// Package mountedtls rereads the certificate, key and CAs of a mounted Kubernetes Secret, so that
// all three can change without a restart:
//
//	cfg.TLS = mountedtls.Config("/etc/distlock/tls")
//
// Mount the whole volume, because Kubernetes never updates a subPath.
//
// A CA usually signs for other services too, so a peer is only admitted if its certificate has one
// of the DNS names in ours. Give all your processes a common name, such as "*.shop.svc". Don't list
// any name that another service has too, except "localhost", which doesn't count.
//
// To change the root, put both roots into ca.crt, then issue the new certificates, then remove the
// old root. Let each step reach every pod before the next. If the Secret changes in one step
// instead, processes can't open connections to each other until all have the new files. Open
// connections keep working, so locks survive unless a process restarts or the leader changes in the
// meantime.
//
// # With cert-manager
//
// cert-manager replaces ca.crt together with the certificate, so it never holds both roots. Take
// ca.crt from a [trust-manager] Bundle instead, and combine the two in a projected volume:
//
//	projected:
//	  sources:
//	    - secret:
//	        name: shop-tls
//	        items: [{key: tls.crt, path: tls.crt}, {key: tls.key, path: tls.key}]
//	    - configMap:
//	        name: shop-roots # the Bundle's name; set its target.configMap.key to ca.crt
//
// Use copies of your roots as the Bundle's sources. If it reads the issuer's own Secret, it drops
// the old root as soon as that Secret changes. Don't set useDefaultCAs, or your cluster would trust
// the certificates of every public CA.
//
// [trust-manager]: https://github.com/cert-manager/trust-manager
package mountedtls

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"
)

// Config returns a configuration that reads tls.crt, tls.key and ca.crt in dir. tls.crt must
// include any intermediate CAs. Changed files take effect within a second.
func Config(dir string) *tls.Config {
	c := &cache{dir: dir}
	certificate := func() (*tls.Certificate, error) {
		f := c.get()
		return f.certificate, f.certificateErr
	}
	return &tls.Config{
		// RootCAs and ClientCAs must stay nil, or they would be the only CAs that are ever trusted.
		GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
			f := c.get()
			return &tls.Config{RootCAs: f.cas}, f.casErr
		},
		GetCertificate:       func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return certificate() },
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return certificate() },
		VerifyConnection: func(s tls.ConnectionState) error {
			own, err := certificate()
			if err != nil {
				return err
			}
			return checkSharedName(own.Leaf.DNSNames, s.PeerCertificates[0].DNSNames)
		},
	}
}

// checkSharedName returns an error unless the peer has one of our DNS names. Wildcards aren't
// expanded, or a broad one would admit other services.
func checkSharedName(ours, theirs []string) error {
	for _, name := range ours {
		isName := func(other string) bool { return strings.EqualFold(name, other) }
		if !isName("localhost") && slices.ContainsFunc(theirs, isName) {
			return nil
		}
	}
	return fmt.Errorf("the peer's certificate is for %q and ours is for %q; "+
		"processes of one service need a common DNS name other than localhost", theirs, ours)
}

// files is the result of reading the directory once.
type files struct {
	certificate            *tls.Certificate
	cas                    *x509.CertPool
	certificateErr, casErr error
}

// cache reads dir at most once a second, even if that fails. Anyone who can connect can start a
// handshake, and parsing an RSA key for each would let them use up much of a core.
type cache struct {
	dir string

	mu     sync.Mutex // guards the fields below
	files  files
	readAt time.Time
}

func (c *cache) get() files {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.readAt) >= time.Second {
		c.files.certificate, c.files.certificateErr = loadCertificate(c.dir)
		c.files.cas, c.files.casErr = loadCAs(c.dir)
		c.readAt = time.Now()
	}
	return c.files
}

// loadCertificate fails if the Secret changes between the two files. The library then dials again.
func loadCertificate(dir string) (*tls.Certificate, error) {
	certificate, err := tls.LoadX509KeyPair(filepath.Join(dir, "tls.crt"), filepath.Join(dir, "tls.key"))
	if err != nil {
		return nil, fmt.Errorf("load the certificate in %s: %w", dir, err)
	}
	return &certificate, nil
}

func loadCAs(dir string) (*x509.CertPool, error) {
	file := filepath.Join(dir, "ca.crt")
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	cas := x509.NewCertPool()
	if !cas.AppendCertsFromPEM(text) {
		return nil, fmt.Errorf("%s has no certificate in PEM format", file)
	}
	return cas, nil
}
