package main

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
)

func TestCustomersSeeNoReasonOfAFailedCheck(t *testing.T) {
	for code, want := range map[int]string{http.StatusOK: "text", http.StatusServiceUnavailable: ""} {
		w := httptest.NewRecorder()
		withoutReason(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(code)
			fmt.Fprint(w, "text")
		})).ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/readyz", nil))
		if w.Code != code || w.Body.String() != want {
			t.Errorf("%d %q, want %d %q", w.Code, w.Body, code, want)
		}
	}
}

func TestTheMetricsPasswordOpensOnlyTheMetrics(t *testing.T) {
	t.Setenv("SHOP_ADMIN_PASSWORD", "admin")
	for _, c := range []struct {
		configured, password, target string
		isAccepted                   bool
	}{
		{"scraper", "scraper", "/metrics", true},
		{"scraper", "admin", "/metrics", true},
		{"scraper", "wrong", "/metrics", false},
		{"scraper", "scraper", "/status", false},
		{"scraper", "scraper", "/readyz", false},
		{"scraper", "scraper", "/metrics/?endpoint=keys", false},
		{"scraper", "scraper", "/unlock?endpoint=metrics", false},
		{"", "", "/metrics", false},
	} {
		t.Setenv("SHOP_METRICS_PASSWORD", c.configured)
		r := httptest.NewRequest(http.MethodGet, c.target, nil)
		r.SetBasicAuth("prometheus", c.password)
		if _, err := operator(r); (err == nil) != c.isAccepted {
			t.Errorf("operator() = %v, want %+v", err, c)
		}
	}
}

func TestCustomersSeeNoReasonOfAFailedOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ended, cancel := context.WithCancel(t.Context())
		cancel()
		w := httptest.NewRecorder()
		order(distlocktest.NewLocker(t)).ServeHTTP(w, httptest.NewRequestWithContext(ended, http.MethodPost, "/order", nil))
		if w.Code != http.StatusServiceUnavailable || w.Body.String() != "try again later\n" {
			t.Errorf("got %d %q, want 503 with a generic message", w.Code, w.Body)
		}
	})
}

// losingLocker loses each lock before the handler can use it.
type losingLocker struct{ *distlocktest.Locker }

func (l losingLocker) Lock(ctx context.Context, key string, opts ...distlock.LockOption) (*distlock.Lock, error) {
	defer l.Lose()
	return l.Locker.Lock(ctx, key, opts...)
}

func TestOrderFailsIfTheLockIsLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := httptest.NewRecorder()
		order(losingLocker{distlocktest.NewLocker(t)}).ServeHTTP(w, httptest.NewRequest(http.MethodPost, "/order", nil))
		if w.Code != http.StatusInternalServerError {
			t.Errorf("got status %d, want %d", w.Code, http.StatusInternalServerError)
		}
	})
}

// hangingUpLocker makes the client hang up as soon as the handler has its lock.
type hangingUpLocker struct {
	distlock.Locker
	hangUp context.CancelFunc
}

func (l hangingUpLocker) Lock(ctx context.Context, key string, opts ...distlock.LockOption) (*distlock.Lock, error) {
	defer l.hangUp()
	return l.Locker.Lock(ctx, key, opts...)
}

func TestOrderFinishesAfterAHangUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, hangUp := context.WithCancel(t.Context())
		defer hangUp()
		w := httptest.NewRecorder()
		order(hangingUpLocker{distlocktest.NewLocker(t), hangUp}).ServeHTTP(w, httptest.NewRequestWithContext(ctx, http.MethodPost, "/order", nil))
		if w.Code != http.StatusOK {
			t.Errorf("got status %d, want %d", w.Code, http.StatusOK)
		}
	})
}
