// Package mountedtls reads the certificate, key and CAs of a mounted Kubernetes Secret for each
// handshake, so that all three can change without a restart:
//
//	cfg.TLS = mountedtls.Config("/etc/distlock/tls")
//
// Mount the whole Secret, because Kubernetes never updates a subPath.
//
// To change the root, put both roots into ca.crt, then issue the new certificates, then remove the
// old root. If the Secret changes in one step instead, as it does with cert-manager, processes
// can't open connections to each other until all have the new files. Open connections keep working,
// so locks survive unless a process restarts or the leader changes in the meantime.
package mountedtls

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"path/filepath"
)

// Config returns a configuration that reads tls.crt, tls.key and ca.crt in dir. tls.crt must
// include any intermediate CAs. Handshakes are rare, so there is no cache to go stale.
func Config(dir string) *tls.Config {
	return &tls.Config{
		// RootCAs and ClientCAs must stay nil, or they would be the only CAs that are ever trusted.
		GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
			cas, err := loadCAs(dir)
			return &tls.Config{RootCAs: cas}, err
		},
		GetCertificate:       func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return loadCertificate(dir) },
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return loadCertificate(dir) },
	}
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
