package lockrecipes

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"os"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/caddyserver/certmagic"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
)

// slowIssuer signs certificates itself, and counts them.
type slowIssuer struct{ orders atomic.Int32 }

func (*slowIssuer) IssuerKey() string { return "test" }

func (s *slowIssuer) Issue(_ context.Context, request *x509.CertificateRequest) (*certmagic.IssuedCertificate, error) {
	s.orders.Add(1)
	time.Sleep(5 * time.Second)
	template := &x509.Certificate{DNSNames: request.DNSNames, NotBefore: time.Now(), NotAfter: time.Now().AddDate(0, 3, 0)}
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	der, err := x509.CreateCertificate(rand.Reader, template, template, request.PublicKey, key)
	return &certmagic.IssuedCertificate{Certificate: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})}, err
}

func newStorage(cluster *distlock.Cluster, dir string) *certStorage {
	return &certStorage{Storage: &certmagic.FileStorage{Path: dir}, cluster: cluster}
}

func TestCertificateIsOrderedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, dir, issuer := distlocktest.New(t, 3), t.TempDir(), new(slowIssuer)
		inEachProcess(t, func(i int) error {
			var config *certmagic.Config
			cache := certmagic.NewCache(certmagic.CacheOptions{
				GetConfigForCert: func(certmagic.Certificate) (*certmagic.Config, error) { return config, nil },
			})
			defer cache.Stop()
			config = certmagic.New(cache, certmagic.Config{Storage: newStorage(c.Member(i), dir), Issuers: []certmagic.Issuer{issuer}})
			return config.ObtainCertSync(t.Context(), "shop.test")
		})
		if issuer.orders.Load() != 1 {
			t.Errorf("the certificate was ordered %d times", issuer.orders.Load())
		}
	})
}

func wantTry(t *testing.T, s certmagic.TryLocker, want bool) {
	t.Helper()
	if got, err := s.TryLock(t.Context(), "name"); got != want || err != nil {
		t.Fatalf("TryLock returns %v, %v; want %v", got, err, want)
	}
}

func TestTryLockLeavesNoFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, dir := distlocktest.New(t, 3), t.TempDir()
		first, second := newStorage(c.Member(0), dir), newStorage(c.Member(1), dir)
		wantErr(t, first.Lock(t.Context(), "name"), nil)
		wantTry(t, second, false)
		wantErr(t, second.Unlock(t.Context(), "name"), distlock.ErrNotHeld)
		wantErr(t, first.Unlock(t.Context(), "name"), nil)
		wantTry(t, second, true)
		wantTry(t, first, false)
		if files, err := os.ReadDir(dir); len(files) > 0 || err != nil {
			t.Errorf("the store has %v, %v", files, err)
		}
	})
}

func TestLateUnlockCannotReleaseTheNextLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := distlocktest.New(t, 1).Member(0)
		s := newStorage(cluster, t.TempDir())
		wantTry(t, s, true)
		wantErr(t, cluster.ForceUnlock(t.Context(), "certmagic/name"), nil)
		wantErr(t, s.Lock(t.Context(), "name"), distlock.ErrBusy)
		wantErr(t, s.Unlock(t.Context(), "name"), distlock.ErrForced)
		wantTry(t, s, true)
	})
}
