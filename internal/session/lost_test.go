package session

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"
)

// loggingMember returns a Manager and its warnings. Read them only after closing the Manager.
func (c *cluster) loggingMember(name string) (*Manager, *strings.Builder) {
	c.tb.Helper()
	log := new(strings.Builder)
	cfg := c.config(name, ttl)
	cfg.Logger = slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelWarn}))
	m, err := Open(bg, cfg)
	if err != nil {
		c.tb.Fatal(err)
	}
	return m, log
}

func ofJob(r Request) Request {
	r.Background = true
	return r
}

func TestSessionLostListsTheApplicationsKeysFirst(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, c *cluster) {
		m, log := c.loggingMember("a")
		for i := range 2 * maxLoggedKeys {
			mustRequest(t, m, ofJob(of(fmt.Sprint("orders/", i))))
		}
		mustLock(t, m, "sku-42")
		mustLock(t, m, "sku-1")
		defer c.partition(m)()
		time.Sleep(ttl)
		m.Close()
		if want := `key="\"sku-42\", \"sku-1\", \"orders/0\", `; !strings.Contains(log.String(), want) {
			t.Errorf("got log %s, want %s", log, want)
		}
	})
}

func TestSessionLostQuotesKeysOnlyInAList(t *testing.T) {
	for want, keys := range map[string][]string{` key=a `: {"a"}, ` key="\"a\", \"b\"" `: {"a", "b"}} {
		inVirtualTime(t, func(t *testing.T, c *cluster) {
			m, log := c.loggingMember("a")
			mustRequest(t, m, of(keys...))
			defer c.partition(m)()
			time.Sleep(ttl)
			m.Close()
			if !strings.Contains(log.String(), want) {
				t.Errorf("got log %s, want %s", log, want)
			}
		})
	}
}

// A rate limit leaves its units behind on purpose, but a Do that is still running doesn't.
func TestLeaveLogsDetachedUnitsOnlyDuringTheirWork(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, c *cluster) {
		m, log := c.loggingMember("a")
		mustRequest(t, m, detach(time.Hour, units(1, 3, "rate")))
		mustRequest(t, m, detach(time.Hour, units(1, 3, "exports"))).WorkContext(bg)
		_ = m.CloseSession(bg)
		m.Close()
		if want := "locks=1 key=exports\n"; strings.Count(log.String(), want) != 1 {
			t.Errorf("got log %s, want %s once", log, want)
		}
	})
}

func TestLeaveLogsTheDetachedKeysLeftBehind(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, c *cluster) {
		m, log := c.loggingMember("a")
		mustLock(t, m, "ordinary")
		mustRequest(t, m, ofJob(detach(time.Hour, of("report@tick"))))
		mustRequest(t, m, detach(time.Hour, of("invoices")))
		if err := mustRequest(t, m, detach(time.Hour, of("unlocked"))).Release(bg); err != nil {
			t.Error(err)
		}
		wantAbandoned(t, m.CloseSession(bg))
		m.Close()
		for _, want := range []string{"detached locks left behind", "locks=1 key=invoices\n"} {
			if strings.Count(log.String(), want) != 1 {
				t.Errorf("got log %s, want %s once", log, want)
			}
		}
	})
}
