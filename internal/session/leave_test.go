package session

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/godistlock/distlock/internal/base"
)

// A process leaves just when the leader grants one of its waiting requests. The call fails, so no
// caller has the lock. The key must then be free, even if the lock is detached or has a cooldown.
func TestLeaveWhileALockIsGranted(t *testing.T) {
	for name, r := range map[string]Request{
		"detached": detach(1000*ttl, of("k")),
		"cooldown": {Keys: []string{"k"}, Cooldown: 1000 * ttl},
	} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T, c *cluster) {
				a, b := c.member("a", ttl), c.member("b", ttl)
				defer a.Close()
				defer b.Close()
				synctest.Wait() // until both are attached
				c.mu.Lock()
				c.delay = ttl / 50 // the answer is in flight when the process leaves
				c.mu.Unlock()
				failed := make(chan error, 1)
				go func() {
					_, err := a.Lock(bg, r)
					failed <- err
				}()
				for holders := c.holders("k"); len(holders) == 0 || r.Detached > 0 && !holders[0].Detached; holders = c.holders("k") {
					time.Sleep(ttl / 10000)
				}
				a.Refuse()
				if err := a.Drain(bg); err != nil {
					t.Error(err)
				}
				if err := a.CloseSession(bg); err != nil {
					t.Error(err)
				}
				wantErr(t, <-failed, base.ErrClosed)
				h, err := b.Lock(bg, try(of("k")))
				if err != nil {
					t.Fatal("the process has left, and its Lock has failed:", err)
				}
				h.Release(bg)
				wantNothingLeft(t, c, b)
			})
		})
	}
}

// wantAbandoned checks that CloseSession has left the session to expire.
func wantAbandoned(t *testing.T, err error) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), "stay locked") {
		t.Errorf("CloseSession = %v, want an error about locks that stay locked", err)
	}
}

// The caller would start its work just before it loses the lock, and the key would have to expire.
func TestAWaiterGetsNoLockAfterTheFinalDrain(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, c *cluster) {
		a, b := c.member("a", ttl), c.member("b", ttl)
		defer a.Close()
		defer b.Close()
		held := mustLock(t, b, "k")
		result := make(chan error, 1)
		go func() {
			_, err := a.Lock(bg, Request{Keys: []string{"k"}, Cooldown: 1000 * ttl})
			result <- err
		}()
		synctest.Wait()
		a.Refuse()
		if err := errors.Join(a.Drain(bg), held.Release(bg)); err != nil {
			t.Error(err)
		}
		synctest.Wait() // until the grant has arrived
		if err := a.CloseSession(bg); err != nil {
			t.Error(err)
		}
		wantErr(t, <-result, base.ErrClosed)
		mustRequest(t, b, try(of("k")))
	})
}
