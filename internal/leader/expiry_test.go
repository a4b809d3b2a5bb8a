package leader

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/godistlock/distlock/internal/sim/virtualtime"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
)

// A resent creation renews a session when it is applied, even if the term checks the leases before
// that entry is delivered.
func TestResentCreationRenewsTheSession(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		const ttl = 2 * time.Second
		f, term := newFakeCluster(t)
		setTTL(t, term, ttl)
		c := wire.CreateSession{Nonce: wire.NewUUID(), Name: "m", Server: wire.NewUUID(), Instance: wire.NewUUID()}
		first, err := term.Create(t.Context(), c)
		if err != nil {
			t.Fatal(err)
		}
		awaitEmptyEntry(t, term)
		time.Sleep(ttl - expiryTick/10)
		f.FSM.OnResult(func(r *raftfsm.Result) {
			if len(r.Created) > 0 {
				time.Sleep(expiryTick + timerTick) // the applying goroutine waits for a processor
			}
			term.Deliver(r)
		})
		again, err := term.Create(t.Context(), c)
		if err != nil || again.Session != first.Session {
			t.Fatalf("%+v, %v", again, err)
		}
		time.Sleep(ttl - expiryTick)
		synctest.Wait()
		if _, ok := f.FSM.Session(again.Session); !ok {
			t.Error("the session expired early")
		}
		time.Sleep(2 * expiryTick)
		synctest.Wait()
		if _, ok := f.FSM.Session(again.Session); ok {
			t.Error("the session did not expire")
		}
	})
}
