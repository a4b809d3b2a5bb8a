package tls

import (
	"crypto/ed25519"
	"crypto/hkdf"
	"crypto/hmac"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"math/big"
	"net/url"
	"sync"
	"time"

	"github.com/godistlock/distlock/internal/wire"
)

// Key derivation parameters. They are part of the protocol: processes with different values can't
// connect.
const (
	salt = "distlock secret 2"

	// rounds is the PBKDF2 iteration count. It makes each guess at a weak secret cost about 25 ms,
	// which a process pays only once, at startup. An attacker can't skip that cost, because everything
	// visible that depends on the secret is derived from PBKDF2's output.
	rounds = 50_000

	labelAuthority     = "distlock authority ed25519"
	labelGossip        = "distlock gossip aes-256-gcm"
	labelSubject       = "distlock identity hmac-sha-256"
	labelAuthenticator = "distlock knock"
	labelValues        = "distlock values aes-256-gcm"
)

const aesKey = 32 // size of an AES-256 key, in bytes

// Certificates derived from a secret never expire, so that a wrong clock can't lock a process out.
var (
	notBefore = time.Date(1970, time.January, 1, 0, 0, 0, 0, time.UTC)
	notAfter  = time.Date(9999, time.December, 31, 23, 59, 59, 0, time.UTC)
)

// authority holds the keys that are derived from one secret.
type authority struct {
	cert *x509.Certificate
	key  ed25519.PrivateKey

	// gossip encrypts gossip packets. subject is the HMAC key that hides a member's identity in its
	// certificate, and authenticator is the HMAC key with which a dialer proves membership.
	gossip, subject, authenticator []byte
	values                         []byte // seals the values of locks in the witness
}

func newAuthority(secret string) (*authority, error) {
	root, err := pbkdf2.Key(sha256.New, secret, []byte(salt), rounds, sha256.Size)
	if err != nil {
		return nil, err
	}
	seed, err := hkdf.Expand(sha256.New, root, labelAuthority, ed25519.SeedSize)
	if err != nil {
		return nil, err
	}
	a := &authority{key: ed25519.NewKeyFromSeed(seed)}
	a.gossip, err = hkdf.Expand(sha256.New, root, labelGossip, aesKey)
	if err != nil {
		return nil, err
	}
	a.subject, err = hkdf.Expand(sha256.New, root, labelSubject, sha256.Size)
	if err != nil {
		return nil, err
	}
	a.authenticator, err = hkdf.Expand(sha256.New, root, labelAuthenticator, sha256.Size)
	if err != nil {
		return nil, err
	}
	a.values, err = hkdf.Expand(sha256.New, root, labelValues, aesKey)
	if err != nil {
		return nil, err
	}
	public := a.key.Public().(ed25519.PublicKey)
	id := sha256.Sum256(public)
	template := &x509.Certificate{ // every member derives an identical CA certificate
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "distlock"}, SubjectKeyId: id[:20], NotBefore: notBefore, NotAfter: notAfter,
		IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true, KeyUsage: x509.KeyUsageCertSign,
	}
	// Ed25519 signatures are deterministic, so no source of randomness is needed.
	der, err := x509.CreateCertificate(nil, template, template, public, a.key)
	if err != nil {
		return nil, err
	}
	a.cert, err = x509.ParseCertificate(der)
	return a, err
}

// secrets supplies and verifies certificates that are derived from shared secrets. It holds one
// certificate authority per secret, and this process's own certificate.
type secrets struct {
	all []*authority       // one per secret; the first signs our certificate
	key ed25519.PrivateKey // this process's key, generated at startup

	mu      sync.Mutex // guards the fields below
	subject Subject    // the identity for which the cached certificate below was issued
	leaf    *tls.Certificate
}

// FromSecrets returns credentials that authenticate this process with the first secret, and accept
// peers that use any of the secrets.
func FromSecrets(texts []string) (*Credentials, error) {
	if len(texts) == 0 {
		return nil, fmt.Errorf("no secret")
	}
	s := &secrets{}
	for _, text := range texts {
		a, err := newAuthority(text)
		if err != nil {
			return nil, err
		}
		s.all = append(s.all, a)
	}
	var err error
	_, s.key, err = ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return nil, err
	}
	c := &Credentials{provider: s}
	for _, a := range s.all {
		c.gossip = append(c.gossip, a.gossip)
		c.values = append(c.values, a.values)
	}
	return c, nil
}

// certificate returns this process's certificate for the given identity. It issues a new one if the
// identity has changed since the last call.
func (s *secrets) certificate(self Subject) (*tls.Certificate, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.leaf != nil && s.subject == self {
		return s.leaf, nil
	}
	a := s.all[0]
	serial, err := rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 127))
	if err != nil {
		return nil, err
	}
	template := &x509.Certificate{
		SerialNumber: serial, Subject: pkix.Name{CommonName: "distlock"}, URIs: []*url.URL{a.subjectURI(self)}, NotBefore: notBefore, NotAfter: notAfter,
		BasicConstraintsValid: true, KeyUsage: x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	der, err := x509.CreateCertificate(rand.Reader, template, a.cert, s.key.Public(), a.key)
	if err != nil {
		return nil, err
	}
	s.leaf = &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: s.key}
	s.subject = self
	return s.leaf, nil
}

func (s *secrets) dialing() *tls.Config            { return &tls.Config{} }
func (s *secrets) accepting(*incoming) *tls.Config { return &tls.Config{} }

func (s *secrets) authenticatorKeys(Subject) (keys [][]byte, required bool) {
	for _, a := range s.all {
		keys = append(keys, a.authenticator)
	}
	return keys, true
}

// verify accepts only a single certificate signed by one of these secrets' authorities. It ignores
// validity periods.
func (s *secrets) verify(chain []*x509.Certificate, _ bool, _ *incoming) ([][]*x509.Certificate, error) {
	if len(chain) > 1 {
		return nil, fmt.Errorf("its chain has %d certificates, but a process with a Secret presents only one", len(chain))
	}
	for _, a := range s.all {
		if chain[0].CheckSignatureFrom(a.cert) == nil {
			return [][]*x509.Certificate{{chain[0], a.cert}}, nil
		}
	}
	return nil, x509.UnknownAuthorityError{Cert: chain[0]}
}

// verifySubject returns an error unless the verified leaf matches peer's group, name and server ID.
func (s *secrets) verifySubject(leaf *x509.Certificate, peer Subject) error {
	if len(leaf.URIs) == 1 {
		for _, a := range s.all {
			if hmac.Equal([]byte(leaf.URIs[0].String()), []byte(a.subjectURI(peer).String())) {
				return nil
			}
		}
	}
	return fmt.Errorf("its certificate does not match its claimed identity: member %q of group %q with server ID %s", peer.Name, peer.Group, peer.Server)
}

// subjectURI encodes id for use in a certificate. It uses an HMAC because any dialer can see the
// certificate, and it must not reveal names to non-members.
func (a *authority) subjectURI(id Subject) *url.URL {
	h := hmac.New(sha256.New, a.subject)
	for _, field := range []string{id.Group, id.Name, string(id.Server[:])} {
		_ = binary.Write(h, binary.BigEndian, uint32(len(field))) // writing to a hash never fails
		_, _ = h.Write([]byte(field))
	}
	return &url.URL{Scheme: "distlock", Opaque: hex.EncodeToString(h.Sum(nil))}
}

// Subject identifies a process in a handshake.
type Subject struct {
	Group, Name string
	Server      wire.UUID
	Cluster     wire.UUID // zero until the process joins one; not included in certificates
}
