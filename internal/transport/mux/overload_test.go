package mux

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/godistlock/distlock/internal/sim/virtualtime"
	"github.com/godistlock/distlock/internal/wire"
)

const filesFor64Slots = 64 / pendingShare

// byFirstByte configures a Secure that reads one byte: 'k' is a member with a knock, 'c' a member
// with only a certificate, 'f' fails after begin, and all other bytes fail before begin.
func byFirstByte(c *Config) {
	c.Secure = func(raw net.Conn, _ bool, begin func(bool) error) (Secured, time.Duration, error) {
		first := make([]byte, 1)
		_, _ = raw.Read(first)
		switch first[0] {
		case 'k', 'c':
			return trusted{raw}, firstPrice, begin(first[0] == 'k')
		case 'f':
			_ = begin(false)
		}
		return nil, time.Second, io.EOF
	}
}

func TestUnprovenHandshakesAreEvictedFirst(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		_, p, _ := startWithFiles(t, filesFor64Slots, byFirstByte)
		var members []net.Conn
		for _, first := range []byte("kkcc") {
			c := p.dialFrom(t, "10.0.0.7")
			_, _ = c.Write([]byte{first})
			members = append(members, c)
		}
		synctest.Wait()
		for i := range 200 {
			p.dialFrom(t, fmt.Sprint("10.9.9.", i))
		}
		synctest.Wait()
		h := newIdentity().self(wire.KindCall, wire.UUID{})
		h.Version, h.Kind = wire.ProtocolVersion, wire.KindCall
		for i, c := range members {
			_, _ = c.Write(encodeHello(h))
			if _, err := readWelcome(c); err != nil {
				t.Errorf("handshake %d of the member: %v", i, err)
			}
		}
	})
}

func TestOnlyLostOrThrottledHandshakesAreAnOverload(t *testing.T) {
	for name, c := range map[string]struct {
		first string
		dials int
		pause time.Duration
		want  bool
	}{
		"members":       {"kc", 30, 0, false},
		"health checks": {"x", 100, 10 * time.Millisecond, false},
		"evicted":       {"", 33, 0, true},
		"no place":      {"k", 33, 0, true},
		"budget spent":  {"f", 30, 10 * time.Millisecond, true},
		"throttled":     {"x", 100, 0, true},
	} {
		virtualtime.Test(t, func(t *testing.T) {
			m, p, _ := startWithFiles(t, filesFor64Slots, byFirstByte)
			began := time.Now()
			for i := range c.dials {
				if conn := p.dialFrom(t, "10.0.0.7"); c.first != "" {
					_, _ = conn.Write([]byte{c.first[i%len(c.first)]})
				}
				synctest.Wait()
				time.Sleep(c.pause)
			}
			if got := m.OverloadedSince(began); got != c.want {
				t.Errorf("%s: overloaded is %t", name, got)
			}
			if m.OverloadedSince(time.Now().Add(1)) {
				t.Errorf("%s: the overload does not end", name)
			}
		})
	}
}

func TestUnfinishedHandshakeIsAnOverload(t *testing.T) {
	for first, want := range map[string]bool{"": false, "k": true} {
		virtualtime.Test(t, func(t *testing.T) {
			m, p, _ := startWithFiles(t, filesFor64Slots, byFirstByte)
			began := time.Now()
			if c := p.dialFrom(t, "10.0.0.7"); first != "" {
				_, _ = c.Write([]byte(first))
			}
			synctest.Wait()
			ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
			defer cancel()
			m.AwaitHandshakes(ctx)
			if got := m.OverloadedSince(began); got != want {
				t.Errorf("first message %q: overloaded is %t", first, got)
			}
		})
	}
}

// The certificate of a handshake names the server ID. A process that takes a new ID meanwhile
// closes the stream, or the peer would report a forged identity.
func TestNewServerIDEndsAHandshake(t *testing.T) {
	var server atomic.Pointer[wire.UUID]
	renew := func() { id := wire.NewUUID(); server.Store(&id) }
	renew()
	m, _, _ := start(t, func(c *Config) {
		self := c.Self
		c.Self = func(kind wire.Kind, target wire.UUID) wire.Hello {
			h := self(kind, target)
			h.Server = *server.Load()
			return h
		}
		c.Secure = func(raw net.Conn, _ bool, _ func(bool) error) (Secured, time.Duration, error) {
			renew()
			return trusted{raw}, 0, nil
		}
	})
	if _, _, err := m.Dial(t.Context(), "10.0.0.1:1", wire.KindCall, wire.UUID{}); !errors.Is(err, errNewServerID) {
		t.Fatalf("Dial returned %v, want %v", err, errNewServerID)
	}
}
