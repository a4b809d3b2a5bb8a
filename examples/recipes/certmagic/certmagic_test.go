package certmagic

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
	"github.com/godistlock/distlock/examples/recipes/internal/recipetest"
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

func newStorage(cluster *distlock.Cluster, dir string) *Storage {
	return NewStorage(cluster, &certmagic.FileStorage{Path: dir})
}

func TestCertificateIsOrderedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, dir, issuer := distlocktest.New(t, 3), t.TempDir(), new(slowIssuer)
		recipetest.InEachProcess(t, func(i int) error {
			var config *certmagic.Config
			cache := certmagic.NewCache(certmagic.CacheOptions{
				GetConfigForCert: func(certmagic.Certificate) (*certmagic.Config, error) { return config, nil },
			})
			defer cache.Stop()
			config = certmagic.New(cache, certmagic.Config{Storage: newStorage(c.Member(i), dir), Issuers: []certmagic.Issuer{issuer}})
			return config.ObtainCertSync(t.Context(), "shop.test")
		})
		if issuer.orders.Load() != 1 {
			t.Errorf("the certificate was ordered %d times, want 1", issuer.orders.Load())
		}
	})
}

func wantTry(t *testing.T, s certmagic.TryLocker, want bool) {
	t.Helper()
	if got, err := s.TryLock(t.Context(), "name"); got != want || err != nil {
		t.Fatalf("TryLock() = %v, %v; want %v", got, err, want)
	}
}

func TestTryLockLeavesNoFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, dir := distlocktest.New(t, 3), t.TempDir()
		first, second := newStorage(c.Member(0), dir), newStorage(c.Member(1), dir)
		recipetest.Must(t, first.Lock(t.Context(), "name"))
		wantTry(t, second, false)
		recipetest.WantErr(t, second.Unlock(t.Context(), "name"), distlock.ErrNotHeld)
		recipetest.Must(t, first.Unlock(t.Context(), "name"))
		wantTry(t, second, true)
		wantTry(t, first, false)
		if files, err := os.ReadDir(dir); len(files) > 0 || err != nil {
			t.Errorf("ReadDir() = %v, %v; want no files", files, err)
		}
	})
}

func TestLateUnlockCannotReleaseTheNextLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := distlocktest.New(t, 1).Member(0)
		s := newStorage(cluster, t.TempDir())
		wantTry(t, s, true)
		recipetest.Must(t, cluster.ForceUnlock(t.Context(), "certmagic/name"))
		recipetest.WantErr(t, s.Lock(t.Context(), "name"), distlock.ErrBusy)
		recipetest.WantErr(t, s.Unlock(t.Context(), "name"), distlock.ErrForced)
		wantTry(t, s, true)
	})
}

func TestSpellingsShareOneLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := distlocktest.New(t, 2)
		recipetest.Must(t, NewStorage(c.Member(0), nil).Lock(t.Context(), "NAME"))
		wantTry(t, NewStorage(c.Member(1), nil), false)
	})
}

func TestLongOrderKeepsItsLock(t *testing.T) {
	for name, test := range map[string]struct {
		partition  time.Duration
		wantUnlock error
	}{
		"healthy":      {0, nil},
		"lost session": {30 * time.Second, distlock.ErrSessionLost},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := distlocktest.New(t, 3)
				first, second := NewStorage(c.Member(0), nil), NewStorage(c.Member(1), nil)
				wantTry(t, first, true)
				c.Cut(0)
				time.Sleep(test.partition)
				c.Heal()
				time.Sleep(2 * expiry)
				wantTry(t, second, false)

				recipetest.WantErr(t, first.Unlock(t.Context(), "name"), test.wantUnlock)
				time.Sleep(time.Second)
				wantTry(t, second, true)
			})
		})
	}
}
