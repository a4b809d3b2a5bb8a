package mountedtls

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
	"github.com/godistlock/distlock/examples/recipes/internal/recipetest"
	_ "github.com/godistlock/distlock/internal/testkit/fatalpanics"
	"github.com/godistlock/distlock/internal/testkit/testpki"
)

// mount writes a new certificate from issuer to dir, along with the trusted roots.
func mount(t *testing.T, dir string, issuer *testpki.Authority, trusted ...*testpki.Authority) {
	t.Helper()
	mountFor(t, dir, []string{"*.shop.svc"}, issuer, trusted...)
}

// mountFor is mount for a certificate with the given DNS names.
func mountFor(t *testing.T, dir string, names []string, issuer *testpki.Authority, trusted ...*testpki.Authority) {
	t.Helper()
	synctest.Wait() // no process is reading the files
	write := func(name, kind string, blocks ...[]byte) {
		var text []byte
		for _, block := range blocks {
			text = append(text, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: block})...)
		}
		recipetest.Must(t, os.WriteFile(filepath.Join(dir, name), text, 0o600))
	}
	certificate := issuer.Issue(t, time.Now().Add(time.Hour), testpki.Both, names...)
	key, err := x509.MarshalPKCS8PrivateKey(certificate.PrivateKey)
	recipetest.Must(t, err)
	var roots [][]byte
	for _, ca := range trusted {
		roots = append(roots, ca.DER())
	}
	write("tls.crt", "CERTIFICATE", certificate.Certificate...)
	write("tls.key", "PRIVATE KEY", key)
	write("ca.crt", "CERTIFICATE", roots...)
}

func TestAHeldLockSurvivesANewRoot(t *testing.T) {
	for _, name := range []string{"in three steps", "in one step"} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				old, renewed := testpki.New(t), testpki.New(t)
				dirs := []string{t.TempDir(), t.TempDir(), t.TempDir()}
				for _, dir := range dirs {
					mount(t, dir, old, old)
				}
				c := distlocktest.New(t, 3, func(i int, cfg *distlock.Config) { cfg.TLS, cfg.Insecure = Config(dirs[i]), false })
				leader := c.Leader()
				held, err := c.Member((leader+1)%3).Lock(t.Context(), "sku-42")
				recipetest.Must(t, err)

				update := func(issuer *testpki.Authority, trusted ...*testpki.Authority) {
					for _, dir := range dirs {
						mount(t, dir, issuer, trusted...)
						time.Sleep(30 * time.Second) // each kubelet has its own schedule
					}
				}
				if name == "in three steps" {
					update(old, old, renewed)
					update(renewed, old, renewed)
				}
				update(renewed, renewed)
				c.Start(leader) // this takes new handshakes between all processes
				recipetest.Must(t, held.Err())
				_, err = c.Member(leader).TryLock(t.Context(), "sku-42")
				recipetest.WantErr(t, err, distlock.ErrHeld)

				late, dir := c.Config("late"), t.TempDir()
				mount(t, dir, old, old, renewed)
				late.TLS, late.JoinTimeout = Config(dir), 10*time.Second
				if _, err := distlock.Join(late); err == nil || !strings.Contains(err.Error(), "the peer rejects this process") {
					t.Errorf("Join() under the removed root = %v, want a rejection", err)
				}
			})
		})
	}
}

func TestOnlyProcessesWithACommonNameAreAdmitted(t *testing.T) {
	for _, c := range []struct {
		names    []string
		admitted bool
	}{
		{[]string{"new.pods.svc", "*.SHOP.svc"}, true},
		{[]string{"*.blog.svc"}, false},
		{[]string{"*.blog.svc", "localhost"}, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			ca, shop, other := testpki.New(t), t.TempDir(), t.TempDir()
			mountFor(t, shop, []string{"*.shop.svc", "localhost"}, ca, ca)
			mountFor(t, other, c.names, ca, ca)
			cluster := distlocktest.New(t, 3, func(_ int, cfg *distlock.Config) { cfg.TLS, cfg.Insecure = Config(shop), false })
			cfg := cluster.Config("new")
			cfg.TLS, cfg.JoinTimeout = Config(other), 10*time.Second
			cfg.TLS.VerifyConnection = nil // another service has its own TLS code
			_, err := distlock.Join(cfg)
			if (err == nil) != c.admitted || err != nil && !strings.Contains(err.Error(), "the peer rejects this process") {
				t.Errorf("Join() as %q = %v, want to be admitted: %t", c.names, err, c.admitted)
			}
		})
	}
}

// Anyone who can connect can start a handshake, and parsing an RSA key is expensive.
func TestFilesAreReadOnceASecond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, ca := t.TempDir(), testpki.New(t)
		mount(t, dir, ca, ca)
		config := Config(dir)
		handshake := func() (server, client *tls.Certificate, cas *x509.CertPool) {
			server, err := config.GetCertificate(nil)
			recipetest.Must(t, err)
			client, err = config.GetClientCertificate(nil)
			recipetest.Must(t, err)
			forClient, err := config.GetConfigForClient(nil)
			recipetest.Must(t, err)
			return server, client, forClient.RootCAs
		}
		first, _, firstCAs := handshake()
		ca = testpki.New(t)
		mount(t, dir, ca, ca)

		time.Sleep(time.Second - 1)
		if server, client, cas := handshake(); server != first || client != first || cas != firstCAs {
			t.Error("got newly parsed files within a second, want the cached ones")
		}
		time.Sleep(time.Nanosecond)
		if server, client, cas := handshake(); server.Leaf.Equal(first.Leaf) || client != server || cas.Equal(firstCAs) {
			t.Error("got the old files after a second, want the new ones")
		}
	})
}

// A key that doesn't match its certificate is as expensive to parse as one that does.
func TestAFailureIsCachedForOnlyASecond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, ca := t.TempDir(), testpki.New(t)
		config := Config(dir)
		_, err := config.GetCertificate(nil)
		recipetest.WantErr(t, err, os.ErrNotExist)
		mount(t, dir, ca, ca)
		_, err = config.GetCertificate(nil)
		recipetest.WantErr(t, err, os.ErrNotExist)
		time.Sleep(time.Second)
		_, err = config.GetCertificate(nil)
		recipetest.Must(t, err)
	})
}

func TestMissingFilesAreNamedAtStart(t *testing.T) {
	_, err := distlock.Start(distlock.Config{Bind: "127.0.0.1:0", Expect: 1, TLS: Config(t.TempDir())})
	recipetest.WantErr(t, err, distlock.ErrInvalid)
	if !strings.Contains(err.Error(), "ca.crt") {
		t.Errorf("Start() = %v, want it to name ca.crt", err)
	}
}
