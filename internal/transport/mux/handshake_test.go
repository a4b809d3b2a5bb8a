package mux

import (
	"slices"
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/sim/virtualtime"
	"github.com/godistlock/distlock/internal/wire"
)

// held is one call of Config.OnHandshake.
type held struct {
	cluster wire.UUID
	heldFor time.Duration
}

// holder is a Mux whose cluster holds locks.
type holder struct {
	*Mux
	identity
	heard []held // read it only after a handshake has ended
}

// startHolders starts two holders. The dialer reaches the acceptor, which answers with refusal.
func startHolders(t *testing.T, dialerGroup string, refusal wire.Refusal) (dialer, acceptor *holder) {
	t.Helper()
	run := func(group string, heldFor time.Duration, to *pipes) (*holder, *pipes) {
		h := new(holder)
		var p *pipes
		h.Mux, p, h.identity = start(t, func(c *Config) {
			self := c.Self
			c.Self = func(kind wire.Kind, target wire.UUID) wire.Hello {
				hello := self(kind, target)
				hello.Group = group
				hello.HeldFor = heldFor
				return hello
			}
			c.Admit = func(wire.Hello) wire.Welcome { return wire.Welcome{Refusal: refusal, HeldFor: heldFor} }
			c.OnHandshake = func(cluster wire.UUID, d time.Duration) { h.heard = append(h.heard, held{cluster, d}) }
			if to != nil {
				c.Dial = to.dial
			}
		})
		return h, p
	}
	acceptor, p := run("g", 2*time.Second, nil)
	dialer, _ = run(dialerGroup, time.Second, p)
	return dialer, acceptor
}

func TestOnHandshake(t *testing.T) {
	for name, c := range map[string]struct {
		group   string
		refusal wire.Refusal
		heard   bool
	}{
		"a stream":        {"g", wire.Welcomed, true},
		"another cluster": {"g", wire.RefusedCluster, true},
		"another group":   {"h", wire.RefusedGroup, false},
	} {
		virtualtime.Test(t, func(t *testing.T) {
			dialer, acceptor := startHolders(t, c.group, c.refusal)
			if _, w, _ := dialer.Dial(t.Context(), "peer:1", wire.KindCall, wire.UUID{}); w.Refusal != c.refusal || w.Server != acceptor.server {
				t.Fatalf("%s: got %+v", name, w)
			}
			var fromAcceptor, fromDialer []held
			if c.heard {
				fromAcceptor, fromDialer = []held{{acceptor.cluster, 2 * time.Second}}, []held{{dialer.cluster, time.Second}}
			}
			if !slices.Equal(dialer.heard, fromAcceptor) || !slices.Equal(acceptor.heard, fromDialer) {
				t.Errorf("%s: the dialer has heard %v and the acceptor %v; want %v and %v", name, dialer.heard, acceptor.heard, fromAcceptor, fromDialer)
			}
		})
	}
}

func TestDialAsOutsider(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		dialer, acceptor := startHolders(t, "g", wire.Welcomed)
		if _, w, err := dialer.DialAsOutsider(t.Context(), "peer:1"); err != nil || w.Cluster != acceptor.cluster {
			t.Fatalf("got %+v, %v", w, err)
		}
		h := (<-acceptor.Accept(wire.KindCall)).Hello()
		if !h.Cluster.IsZero() || h.HeldFor != 0 || h.Instance == dialer.instance || h.Instance.IsZero() {
			t.Errorf("%+v is not the Hello of a new process without a cluster", h)
		}
		if h.Server != dialer.server || h.Group != "g" {
			t.Errorf("%+v does not match the dialer's certificate", h)
		}
		if want := []held{{acceptor.cluster, 2 * time.Second}}; !slices.Equal(dialer.heard, want) {
			t.Errorf("the dialer has heard %v; want %v", dialer.heard, want)
		}
	})
}
