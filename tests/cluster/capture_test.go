package cluster_test

import (
	"bytes"
	"maps"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/sim/simnet"
)

// wiretap records all packets and streams of a simulated network.
type wiretap struct {
	mu      sync.Mutex // guards the fields below
	streams map[streamEnd][]byte
	packets [][]byte
}

// streamEnd identifies the end of a stream that sends.
type streamEnd struct {
	stream uint64
	dialer bool
}

func newWiretap(network *simnet.Net) *wiretap {
	w := &wiretap{streams: map[streamEnd][]byte{}}
	network.Tap(func(write simnet.Write) (int, simnet.Action) {
		w.mu.Lock()
		defer w.mu.Unlock()
		end := streamEnd{write.Stream, write.Dialer}
		w.streams[end] = append(w.streams[end], write.Data...)
		return 0, simnet.Deliver
	})
	network.TapPackets(func(_, _ *net.UDPAddr, data []byte) {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.packets = append(w.packets, bytes.Clone(data))
	})
	return w
}

func (w *wiretap) packetCount() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.packets)
}

// carried returns the keys of the texts that were sent unencrypted.
func (w *wiretap) carried(texts map[string]string) (found []string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	sent := slices.Concat(w.packets, slices.Collect(maps.Values(w.streams)))
	for what, text := range texts {
		if slices.ContainsFunc(sent, func(p []byte) bool { return bytes.Contains(p, []byte(text)) }) {
			found = append(found, what)
		}
	}
	return found
}

// With a Secret, keys, values, member names and the group never appear on the wire in plain text.
// Without a Secret all of them appear, which shows that the test can find them.
func TestNothingIsReadOnTheWire(t *testing.T) {
	for _, secret := range []string{"", newSecret} {
		name := "open"
		if secret != "" {
			name = "secret"
		}
		runVirtual(t, name, func(t *testing.T) {
			w := newWiretap(virtualNetworkOf(t).net)
			ms := newMembers(t, 3, func(i int, c *distlock.Config) {
				c.Secret, c.Group, c.Name = secret, "wire-group-of-test", []string{"wire-member-a", "wire-member-b", "wire-member-c"}[i]
			})
			ctx := testContext(t, 60*time.Second)
			for _, m := range ms.all {
				l := mustLockAs(t, ctx, m, "wire-key-of-test", distlock.Value([]byte("wire-value-of-test")))
				if _, err := ms.all[0].Locks(ctx, ""); err != nil {
					t.Fatal(err)
				}
				mustUnlock(t, ctx, l)
			}
			texts := map[string]string{"key": "wire-key-of-test", "value": "wire-value-of-test", "group": "wire-group-of-test", "name": "wire-member-"}
			if secret == "" {
				eventually(t, ctx, "all of it is seen", func() bool { return len(w.carried(texts)) == len(texts) })
				return
			}
			texts["secret"] = secret
			eventually(t, ctx, "gossip has exchanged packets", func() bool { return w.packetCount() > 20 })
			if found := w.carried(texts); len(found) > 0 {
				t.Errorf("seen on the wire: %q", found)
			}
		})
	}
}
