package cluster_test

import (
	"crypto/tls"
	"fmt"
	"log/slog"
	"net/http/httptest"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/harness/testpki"
)

// sharedCertificate is one wildcard certificate that all members load for each stream. It also
// records their warnings.
type sharedCertificate struct {
	ca      *testpki.Authority
	current atomic.Pointer[tls.Certificate]

	mu  sync.Mutex // guards log
	log strings.Builder
}

func newSharedCertificate(t *testing.T, ca *testpki.Authority, lasts time.Duration) *sharedCertificate {
	s := &sharedCertificate{ca: ca}
	s.renew(t, lasts)
	return s
}

func (s *sharedCertificate) renew(t *testing.T, lasts time.Duration) {
	cert := s.ca.Issue(t, time.Now().Add(lasts), testpki.Both, "*.shop.svc")
	s.current.Store(&cert)
}

func (s *sharedCertificate) configure(_ int, c *distlock.Config) {
	c.Logger = slog.New(slog.NewTextHandler(s, &slog.HandlerOptions{Level: slog.LevelWarn}))
	c.TLS = &tls.Config{
		RootCAs:              s.ca.Pool,
		GetCertificate:       func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return s.current.Load(), nil },
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return s.current.Load(), nil },
	}
}

func (s *sharedCertificate) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.log.Write(p)
}

// takeWarnings returns the warnings since the previous call.
func (s *sharedCertificate) takeWarnings() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	defer s.log.Reset()
	return s.log.String()
}

func wantServed(t *testing.T, m *distlock.Cluster, path, pattern string) {
	t.Helper()
	page := httptest.NewRecorder()
	m.Handler().ServeHTTP(page, httptest.NewRequest("GET", path, nil))
	if !regexp.MustCompile(pattern).MatchString(page.Body.String()) {
		t.Errorf("%s lacks %q:\n%s", path, pattern, page.Body)
	}
}

func wantCertificateMetric(t *testing.T, m *distlock.Cluster, name string, want int64) {
	t.Helper()
	wantServed(t, m, "/metrics", fmt.Sprintf(`distlock_certificate_%s\{.*\} %d\n`, name, want))
}

// The streams of the old certificate close, and that costs neither a lock nor an election.
func TestCertificateIsRenewedAfterTheWarning(t *testing.T) {
	virtual(t, func(t *testing.T) {
		cert, end := newSharedCertificate(t, testpki.New(t), time.Minute), time.Now().Add(time.Minute)
		ms := newMembers(t, 3, cert.configure)
		ctx := testContext(t, time.Hour)
		leader := ms.leader(ctx)
		m := ms.all[(leader+1)%3]
		held := mustLock(t, ctx, m, "held")
		if log := cert.takeWarnings(); !strings.Contains(log, "certificate expires soon") {
			t.Errorf("the warnings are %q", log)
		}
		wantCertificateMetric(t, m, "expiring", 1)
		wantCertificateMetric(t, m, "expiry_timestamp_seconds", end.Unix())

		cert.renew(t, time.Hour)
		for time.Since(end) < 80*time.Second {
			mustUnlock(t, ctx, mustLock(t, testContext(t, time.Second), m, "key"))
			time.Sleep(time.Second)
		}
		wantHeld(t, ctx, m, held)
		wantCertificateMetric(t, m, "expiring", 0)
		if now := ms.leader(ctx); now != leader {
			t.Errorf("member %d leads in place of member %d", now, leader)
		}
		for line := range strings.Lines(cert.takeWarnings()) {
			if !strings.Contains(line, "certificate expires soon") {
				t.Errorf("the renewal causes the warning %s", line)
			}
		}
	})
}

func TestExpiredCertificateEndsTheMembership(t *testing.T) {
	for name, secret := range map[string]string{"gossip over TLS": "", "gossip over UDP": newSecret} {
		runVirtual(t, name, func(t *testing.T) {
			ca := testpki.New(t)
			long, short := newSharedCertificate(t, ca, time.Hour), newSharedCertificate(t, ca, 30*time.Second)
			ms := newMembers(t, 3, long.configure, func(i int, c *distlock.Config) {
				c.Secret = secret
				if i == 0 {
					short.configure(i, c)
				}
			})
			ctx := testContext(t, time.Hour)
			lost, kept := mustLock(t, ctx, ms.all[0], "lost"), mustLock(t, ctx, ms.all[1], "kept")
			wantServed(t, ms.all[1], "/", "On "+ms.configs[0].Name+", the certificate expires at")
			time.Sleep(100 * time.Second)
			if err := ms.all[0].ForceUnlock(testContext(t, 5*time.Second), "kept"); err == nil || lost.Err() == nil {
				t.Fatalf("the expired member forces a lock (%v), or keeps its own (%v)", err, lost.Err())
			}
			wantHeld(t, ctx, ms.all[2], kept)
			mustLock(t, testContext(t, 20*time.Second), ms.all[2], "lost")
			wantServed(t, ms.all[0], "/", "the certificate has expired at")
			wantServed(t, ms.all[0], "/readyz", "the certificate of this process has expired")
			if log := short.takeWarnings(); !strings.Contains(log, "certificate expired") {
				t.Errorf("the warnings are %q", log)
			}
		})
	}
}

// The runbook gives these two ways out.
func TestClusterReturnsAfterAllCertificatesHaveExpired(t *testing.T) {
	for name, restarts := range map[string]bool{"by a reload": false, "by a restart": true} {
		runVirtual(t, name, func(t *testing.T) {
			cert := newSharedCertificate(t, testpki.New(t), 20*time.Second)
			ms := newMembers(t, 3, cert.configure)
			time.Sleep(82 * time.Second)
			cfg := ms.configs[0]
			cfg.Name, cfg.Bind, cfg.JoinTimeout = "renewed", freePorts(t, 1)[0], giveUpAfter
			newSharedCertificate(t, cert.ca, time.Hour).configure(0, &cfg)
			if _, err := tryJoin(t, cfg); err == nil || !strings.Contains(err.Error(), "renew it") {
				t.Errorf("a process with a new certificate gets: %v", err)
			}
			cert.renew(t, time.Hour)
			if restarts {
				ms.closeAll()
				clear(ms.all)
				ms.joinAll()
			}
			mustLock(t, testContext(t, time.Minute), ms.all[0], "key")
		})
	}
}
