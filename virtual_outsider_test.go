package distlock

import (
	"context"
	"testing"
	"time"
)

// outsider keeps n connections from ip to m open, and says one byte on each. It ends with ctx.
func (w *world) outsider(ctx context.Context, ip string, m *member, n int) {
	host := w.net.Host(ip)
	for range n {
		go func() { // ends with ctx
			for ctx.Err() == nil {
				if c, err := host.Dial(ctx, m.cfg.Bind); err == nil {
					_, _ = c.Write([]byte{22})
					stop := context.AfterFunc(ctx, func() { _ = c.Close() })
					_, _ = c.Read(make([]byte, 1))
					stop()
					_ = c.Close()
				}
				select {
				case <-ctx.Done():
				case <-time.After(100 * time.Millisecond):
				}
			}
		}()
	}
}

// All voters are restarted in memory while a client holds a lock. An outsider without the secret, at the client's address, takes all places for
// handshakes of that address. The new cluster does not grant the key before the client has given it up.
func TestVirtualSilentConnectionsHideNoHolder(t *testing.T) {
	virtual(t, 1, func(w *world) {
		w.add(4, restarts, func(m *member) {
			m.cfg.Secret, m.cfg.Insecure = "a-secret-of-this-test-and-of-no-other-one", false
		})
		voters, client := w.members[:3], w.members[3]
		for _, m := range w.members {
			m.cfg.Peers, m.cfg.SessionTTL = w.peers[:3], 10*time.Second
		}
		client.cfg.NoVote = true
		w.startVoters(3)
		held := client.lock("k")
		ctx, cancel := context.WithTimeout(context.Background(), 1500*time.Millisecond)
		for _, m := range voters {
			w.outsider(ctx, client.ip, m, 520)
		}
		time.Sleep(100 * time.Millisecond)
		for _, m := range voters {
			m.crash()
		}
		time.Sleep(200 * time.Millisecond)
		for _, m := range voters {
			m.begin()
		}
		for _, m := range voters {
			<-m.joining.done
		}
		w.heldUntilGranted(held, voters[0])
		cancel()
		time.Sleep(time.Second) // until the outsider has ended
	})
}

// A founder with an overloaded port may miss the warning of a holder. The new cluster waits until
// the flood ends, but for one SessionTTL at most.
func TestVirtualFloodExtendsTheGracePeriod(t *testing.T) {
	const ttl = 2 * time.Second
	for _, flood := range []time.Duration{500 * time.Millisecond, time.Hour} {
		t.Run(flood.String(), func(t *testing.T) {
			virtual(t, 1, func(w *world) {
				w.add(3, restarts, func(m *member) {
					m.cfg.Secret, m.cfg.Insecure = "a-secret-of-this-test-and-of-no-other-one", false
					m.cfg.SessionTTL = ttl
				})
				ctx, cancel := context.WithTimeout(context.Background(), flood)
				began := time.Now()
				w.outsider(ctx, "10.9.9.9", w.members[1], 520)
				w.startVoters(3)
				w.members[0].lock("k")
				if took, want := time.Since(began), min(flood, ttl); took < want || took > want+time.Second {
					w.t.Errorf("the first lock is granted after %s, want about %s", took, want)
				}
				cancel()
				time.Sleep(time.Second) // until the outsider has ended
			})
		})
	}
}
