package session

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/godistlock/distlock/internal/base"
)

// The leader has detached a final request's grant, but its answer is lost. Whatever happens next,
// the Manager neither releases the grant nor requests another.
func TestFinalRequestIsNeitherTakenBackNorRepeated(t *testing.T) {
	for _, then := range []struct {
		name    string
		happens func(t *testing.T, writer, other *Manager)
		want    error
		holders int
	}{
		{"the session is lost", func(*testing.T, *Manager, *Manager) { time.Sleep(2 * ttl) }, base.ErrSessionLost, 1},
		{"the session is closed", func(t *testing.T, writer, _ *Manager) {
			t.Helper()
			go func() { _ = writer.CloseSession(t.Context()) }()
		}, base.ErrClosed, 1},
		{"the grant is revoked", func(t *testing.T, _, other *Manager) {
			t.Helper()
			go func() { _ = other.Force(t.Context(), "k") }()
		}, base.ErrForced, 0},
	} {
		t.Run(then.name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T, c *cluster) {
				writer, other := c.member("writer", ttl), c.member("other", ttl)
				defer writer.Close()
				defer other.Close()
				synctest.Wait() // until both are attached
				reconnect := c.blockReconnect(writer)
				session := writer.Session()
				c.mu.Lock()
				link := c.linkOf(session)
				// OutGranted and OpSetTimeLimit pass; OutUpdated is lost.
				c.granting = func(string, uint64, uint64) { link.left = 3 }
				c.mu.Unlock()
				request := detach(1000*ttl, of("k"))
				request.Final = true
				result := make(chan error, 1)
				go func() {
					_, err := writer.Lock(bg, request)
					result <- err
				}()
				synctest.Wait()

				then.happens(t, writer, other)
				synctest.Wait()
				reconnect()
				wantErr(t, <-result, then.want)
				time.Sleep(2 * ttl)
				if holders := c.holders("k"); len(holders) != then.holders || c.granted() != 1 {
					t.Errorf("got the holders %+v after %d grants, want %d after one", holders, c.granted(), then.holders)
				}
			})
		})
	}
}
