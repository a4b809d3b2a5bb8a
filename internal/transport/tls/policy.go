package tls

import (
	"crypto"
	"crypto/ed25519"
	"crypto/fips140"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"slices"
)

// The GODEBUG settings tlsauth and fips140 restrict the keys of all certificates in a chain.
// crypto/tls only applies them to the CAs if it verifies the chain itself, so this file applies
// them to the chains that we verify. It asks crypto/tls instead of reading GODEBUG, which go.mod
// and //go:debug lines can also set.

// signatureSchemes lists all that crypto/tls can use in a TLS 1.3 handshake.
var signatureSchemes = []tls.SignatureScheme{
	tls.ECDSAWithP256AndSHA256, tls.ECDSAWithP384AndSHA384, tls.ECDSAWithP521AndSHA512, tls.Ed25519,
	tls.PSSWithSHA256, tls.PSSWithSHA384, tls.PSSWithSHA512, tls.MLDSA44, tls.MLDSA65, tls.MLDSA87,
}

// anyCertificate returns a request like a member's, which accepts every kind of certificate.
func anyCertificate() *tls.CertificateRequestInfo {
	return &tls.CertificateRequestInfo{Version: tls.VersionTLS13, SignatureSchemes: slices.Clone(signatureSchemes)}
}

// publicOnly stands in for a private key where crypto/tls only looks at its public part.
type publicOnly struct {
	crypto.Signer // nil
	key           crypto.PublicKey
}

func (k publicOnly) Public() crypto.PublicKey { return k.key }

// checkUsable returns an error if crypto/tls wouldn't authenticate with a key of this kind.
func checkUsable(key crypto.PublicKey) error {
	return anyCertificate().SupportsCertificate(&tls.Certificate{PrivateKey: publicOnly{key: key}})
}

// CheckSecretsAllowed returns an error if tlsauth forbids Ed25519, so that no handshake with the
// credentials of FromSecrets can succeed.
func CheckSecretsAllowed() error {
	return checkUsable(make(ed25519.PublicKey, ed25519.PublicKeySize))
}

// allowedPaths returns the paths whose keys are all allowed, or an error if there is none.
func allowedPaths(paths [][]*x509.Certificate) (allowed [][]*x509.Certificate, err error) {
	// Without a policy, a CA may have a key that a handshake couldn't use, such as P-224. Every
	// policy of tlsauth forbids Ed25519.
	if !fips140.Enabled() && CheckSecretsAllowed() == nil {
		return paths, nil
	}
	for _, path := range paths {
		if err = checkPath(path); err == nil {
			allowed = append(allowed, path)
		}
	}
	if len(allowed) == 0 {
		return nil, err
	}
	return allowed, nil
}

const minRSABitsFIPS = 2048

func checkPath(path []*x509.Certificate) error {
	for _, cert := range path {
		err := checkUsable(cert.PublicKey)
		if key, isRSA := cert.PublicKey.(*rsa.PublicKey); isRSA && fips140.Enabled() && key.N.BitLen() < minRSABitsFIPS {
			err = fmt.Errorf("it has fewer than %d bits", minRSABitsFIPS)
		}
		if err != nil {
			return fmt.Errorf("the %v key of %q is forbidden by GODEBUG's tlsauth or FIPS 140 mode (%w); "+
				"use an allowed key in every certificate of the chain, including the root", cert.PublicKeyAlgorithm, cert.Subject, err)
		}
	}
	return nil
}
