package tls

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/mldsa"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"
)

// under runs test as a subtest, in a process that has the given GODEBUG from its start.
func under(t *testing.T, godebug string, test func(*testing.T)) {
	t.Run(godebug, func(t *testing.T) {
		if os.Getenv("GODEBUG") == godebug {
			test(t)
			return
		}
		again := exec.CommandContext(t.Context(), os.Args[0], "-test.v", "-test.run=^"+strings.ReplaceAll(t.Name(), "/", "$/^")+"$")
		again.Env = append(os.Environ(), "GODEBUG="+godebug)
		if out, err := again.CombinedOutput(); err != nil || !strings.Contains(string(out), "--- PASS: "+t.Name()) {
			t.Errorf("child process: got %v, want a passed test\n%s", err, out)
		}
	})
}

// generate returns a private key of each named kind.
func generate(t *testing.T, kinds string) (keys []crypto.Signer) {
	t.Helper()
	curves := map[string]elliptic.Curve{"P-224": elliptic.P224(), "P-256": elliptic.P256(), "P-384": elliptic.P384(), "P-521": elliptic.P521()}
	lattices := map[string]mldsa.Parameters{"ML-DSA-44": mldsa.MLDSA44(), "ML-DSA-65": mldsa.MLDSA65(), "ML-DSA-87": mldsa.MLDSA87()}
	moduli := map[string]int{"RSA-1024": 1024, "RSA-2048": 2048}
	for kind := range strings.FieldsSeq(kinds) {
		var key crypto.Signer
		var err error
		switch {
		case curves[kind] != nil:
			key, err = ecdsa.GenerateKey(curves[kind], rand.Reader)
		case moduli[kind] != 0:
			key, err = rsa.GenerateKey(rand.Reader, moduli[kind])
		default:
			key, err = mldsa.GenerateKey(lattices[kind])
		}
		if err != nil {
			t.Fatal(err)
		}
		keys = append(keys, key)
	}
	return keys
}

// chainOf returns a configuration for the member "m". The first key is the root's, and the last
// the leaf's.
func chainOf(t *testing.T, keys ...crypto.Signer) *tls.Config {
	t.Helper()
	roots, own := x509.NewCertPool(), tls.Certificate{PrivateKey: keys[len(keys)-1]}
	var issuer *x509.Certificate
	for i, key := range keys {
		template := &x509.Certificate{
			Subject: pkix.Name{CommonName: fmt.Sprint("level ", i)}, DNSNames: []string{"m"}, NotAfter: time.Now().Add(time.Hour),
			BasicConstraintsValid: true, IsCA: i < len(keys)-1,
		}
		if i == 0 {
			issuer = template
		}
		der, err := x509.CreateCertificate(rand.Reader, template, issuer, key.Public(), keys[max(0, i-1)])
		if err != nil {
			t.Fatal(err)
		}
		if issuer, err = x509.ParseCertificate(der); err != nil {
			t.Fatal(err)
		}
		if i == 0 {
			roots.AddCert(issuer)
		} else {
			own.Certificate = slices.Insert(own.Certificate, 0, der)
		}
	}
	return &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{own}}
}

// wantOutcome checks that CheckOwn and a handshake both succeed if refusal is empty, and otherwise
// that both fail with that text.
func wantOutcome(t *testing.T, what string, conf *tls.Config, refusal string) {
	t.Helper()
	creds := fromTLS(t, conf)
	_, _, dialed, accepted := connect(t, creds, creds, member("m"), member("m"))
	for step, err := range map[string]error{"CheckOwn": creds.CheckOwn(member("m")), "handshake": errors.Join(dialed, accepted)} {
		if (err == nil) != (refusal == "") || err != nil && !strings.Contains(err.Error(), refusal) {
			t.Errorf("%s: %s = %v, want the refusal %q", what, step, err, refusal)
		}
	}
}

func TestSecretsWorkUnderEachKeyExchangePolicy(t *testing.T) {
	for _, godebug := range []string{"tlskex=pq", "fips140=only", "fips140=only,tlskex=pq", "fips140=only,tlskex=no256ecc"} {
		under(t, godebug, func(t *testing.T) {
			creds, classical := fromSecrets(t, one), fromSecrets(t, one)
			peers := []*Credentials{creds}
			if !strings.Contains(godebug, "tlskex") {
				classical.provider = onlyP256{classical.provider}
				peers = append(peers, classical)
			}
			for _, peer := range peers {
				_, _, dialed, accepted := connect(t, creds, peer, member("d"), member("a"))
				if err := errors.Join(CheckSecretsAllowed(), dialed, accepted); err != nil {
					t.Errorf("got %v, want a connection", err)
				}
			}
		})
	}
}

func TestPoliciesCoverTheWholeChain(t *testing.T) {
	for godebug, chains := range map[string]map[string]string{
		"tlsauth=all": {"P-224 RSA-1024 P-256": ""},
		"tlsauth=pq": {
			"ML-DSA-65 ML-DSA-44": "", "P-384 ML-DSA-44": "tlsauth=pq",
			"ML-DSA-44 P-384 ML-DSA-44": "tlsauth=pq", "ML-DSA-44 P-384": "tlsauth=pq",
		},
		"tlsauth=no256ecc": {"RSA-2048 P-521 P-384": "", "P-256 P-384": "tlsauth=no256ecc"},
		"fips140=on":       {"RSA-2048 P-256": "", "RSA-1024 P-256": "FIPS", "P-224 P-256": "FIPS"},
	} {
		under(t, godebug, func(t *testing.T) {
			for kinds, refusal := range chains {
				wantOutcome(t, kinds, chainOf(t, generate(t, kinds)...), refusal)
			}
		})
	}
}

// While a fleet changes its CA, the new root may be cross-signed by the old one.
func TestOneAllowedPathIsEnough(t *testing.T) {
	under(t, "tlsauth=no256ecc", func(t *testing.T) {
		keys := generate(t, "P-256 P-384 P-384")
		conf := chainOf(t, keys...)
		chain, err := parseOwn(&conf.Certificates[0])
		if err != nil {
			t.Fatal(err)
		}
		conf.RootCAs.AddCert(chain[1])
		wantOutcome(t, "two paths", conf, "")
	})
}

func TestACallbackMayCheckTheRequest(t *testing.T) {
	for _, kind := range []string{"P-256", "P-521", "ML-DSA-44", "ML-DSA-65", "ML-DSA-87"} {
		conf := chainOf(t, generate(t, "P-256 "+kind)...)
		own := &conf.Certificates[0]
		conf.GetClientCertificate = func(request *tls.CertificateRequestInfo) (*tls.Certificate, error) {
			return own, request.SupportsCertificate(own)
		}
		wantOutcome(t, kind, conf, "")
		if _, isRemote := waitingKey(own.PrivateKey, nil).(remoteKey); isRemote {
			t.Errorf("%s: the key counts as remote, so its signatures escape the CPU limit", kind)
		}
	}
}

func TestTheSizeOfAChainIsBounded(t *testing.T) {
	for certificates, refusal := range map[int]string{4: "", 5: "the maximum is 32768"} {
		conf := chainOf(t, generate(t, strings.Repeat("ML-DSA-87 ", 1+certificates))...)
		wantOutcome(t, fmt.Sprint(certificates, " certificates"), conf, refusal)
	}
}
