//go:build unix

package mux

import (
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/wire"
)

// busyMux returns the parts of a Mux that polling needs, on loopback and in a busy process.
func busyMux(t *testing.T) *Mux {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })
	lag := &base.Lag{Yield: func() { time.Sleep(base.RoundTrip) }}
	lag.Measure(time.Now())
	return &Mux{cfg: Config{Listener: listener, Lag: lag}}
}

// pendingRead is a read of one byte from an incoming stream.
type pendingRead struct {
	own, peer net.Conn
	result    chan error
}

func startRead(t *testing.T, m *Mux, kind wire.Kind) pendingRead {
	t.Helper()
	peer, err := net.Dial("tcp", m.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { peer.Close() })
	raw, err := m.acceptNext()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { raw.Close() })
	c := &Conn{mux: m, incoming: true, kind: kind}
	c.use(raw)
	r := pendingRead{c.raw, peer, make(chan error, 1)}
	go func() {
		_, err := io.ReadFull(c, make([]byte, 1))
		r.result <- err
	}()
	return r
}

func awaitPolling(t *testing.T, m *Mux, want int32) {
	t.Helper()
	for began := time.Now(); m.polling.Load() != want; time.Sleep(time.Millisecond) {
		if time.Since(began) > time.Minute {
			t.Fatalf("%d readers poll, want %d", m.polling.Load(), want)
		}
	}
}

func TestAReadThatPollsEndsLikeAnyOther(t *testing.T) {
	m := busyMux(t)
	for name, c := range map[string]struct {
		event func(pendingRead) error
		want  error
	}{
		"input":           {func(r pendingRead) error { _, err := r.peer.Write([]byte{1}); return err }, nil},
		"the peer closes": {func(r pendingRead) error { return r.peer.Close() }, io.EOF},
		"Close":           {func(r pendingRead) error { return r.own.Close() }, net.ErrClosed},
		"the deadline":    {func(r pendingRead) error { return r.own.SetReadDeadline(time.Now()) }, os.ErrDeadlineExceeded},
	} {
		r := startRead(t, m, wire.KindCall)
		awaitPolling(t, m, 1)
		if err := c.event(r); err != nil {
			t.Fatal(err)
		}
		awaitPolling(t, m, 0)
		if err := <-r.result; !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		}
	}
	time.AfterFunc(10*time.Millisecond, func() { m.cfg.Listener.Close() })
	if _, err := m.acceptNext(); !errors.Is(err, net.ErrClosed) {
		t.Errorf("Accept of a listener that is closed meanwhile: %v", err)
	}
}

func TestFewReadersPollAndOnlyWhileTheProcessIsBusy(t *testing.T) {
	m := busyMux(t)
	var reads []pendingRead
	for range maxPolling + 20 {
		reads = append(reads, startRead(t, m, wire.KindCall))
	}
	awaitPolling(t, m, maxPolling)
	reads = append(reads, startRead(t, m, wire.KindRaft))
	awaitPolling(t, m, maxPolling+1)

	for m.cfg.Lag.Yield = nil; m.cfg.Lag.IsBusy(); {
		m.cfg.Lag.Measure(time.Now())
	}
	awaitPolling(t, m, 0)
	for _, r := range reads {
		_, err := r.peer.Write([]byte{1})
		if err := errors.Join(err, <-r.result); err != nil {
			t.Error(err)
		}
	}
}
