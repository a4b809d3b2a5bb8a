package replica

import (
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/sim/virtualtime"
	"github.com/godistlock/distlock/internal/wire"
)

// If the address changes while a dial hangs, the new address is dialed at once.
func TestDialLatest(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		var mu sync.Mutex // guards addr and news
		addr, news := "old", make(chan struct{})
		s := &Streams{Network: Network{
			Resolve: func(wire.UUID) (string, bool) { mu.Lock(); defer mu.Unlock(); return addr, addr != "" },
			Changed: func() <-chan struct{} { mu.Lock(); defer mu.Unlock(); return news },
		}}
		tell := func(now string) {
			mu.Lock()
			defer mu.Unlock()
			close(news)
			addr, news = now, make(chan struct{})
		}
		var dialed []string
		refused := errors.New("refused")
		dial := func(ctx context.Context, addr string) (net.Conn, error) {
			dialed = append(dialed, addr)
			switch addr {
			case "new":
				conn, _ := net.Pipe()
				return conn, nil
			case "refuses":
				return nil, refused
			}
			<-ctx.Done()
			return nil, ctx.Err()
		}
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		began := time.Now()
		time.AfterFunc(100*time.Millisecond, func() { tell("old") }) // an unrelated change
		time.AfterFunc(300*time.Millisecond, func() { tell("new") })
		conn, err := s.dialLatest(ctx, wire.UUID{1}, dial)
		if err != nil || conn == nil || time.Since(began) != 300*time.Millisecond || !slices.Equal(dialed, []string{"old", "new"}) {
			t.Errorf("dialed %q in %v: %v", dialed, time.Since(began), err)
		}

		tell("old")
		if _, err := s.dialLatest(ctx, wire.UUID{1}, dial); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("unresponsive address: %v", err)
		}
		tell("refuses")
		if _, err := s.dialLatest(t.Context(), wire.UUID{1}, dial); !errors.Is(err, refused) {
			t.Errorf("refused: %v", err)
		}
		tell("")
		if _, err := s.dialLatest(t.Context(), wire.UUID{1}, dial); err == nil {
			t.Error("dialing without an address succeeded")
		}
	})
}

// A peer can be rejected after its stream was accepted. Reads and writes must then fail.
func TestStreamOfARejectedPeerIsClosed(t *testing.T) {
	rejected := errors.New("wrong name")
	var nameErr atomic.Pointer[error]
	checkName := func(wire.UUID, string) error {
		if e := nameErr.Load(); e != nil {
			return *e
		}
		return nil
	}
	s := &Streams{Network: Network{CheckName: checkName}}
	open := func() (conn, far net.Conn) {
		near, far := net.Pipe()
		t.Cleanup(func() { near.Close(); far.Close() })
		limit := time.Now().Add(10 * time.Second)
		if err := errors.Join(near.SetDeadline(limit), far.SetDeadline(limit)); err != nil {
			t.Fatal(err)
		}
		return s.checked(near, wire.UUID{2}, "web-1"), far
	}
	buf := make([]byte, 8)
	reads, readFar := open()
	writes, writeFar := open()
	for range 2 { // the peer is still accepted
		go func() { _, _ = readFar.Write([]byte("hello")) }() // ends with the pipe
		if got, err := reads.Read(buf); err != nil || string(buf[:got]) != "hello" {
			t.Fatal(got, err)
		}
		go func() { _, _ = writes.Write([]byte("hello")) }() // ends with the pipe
		if got, err := writeFar.Read(buf); err != nil || string(buf[:got]) != "hello" {
			t.Fatal(got, err)
		}
	}
	go func() { // ends with the pipe; Read waits already
		nameErr.Store(&rejected)
		_, _ = readFar.Write([]byte("hello"))
	}()
	if n, err := reads.Read(buf); n != 0 || !errors.Is(err, rejected) {
		t.Errorf("read %d bytes from a rejected peer, error %v", n, err)
	}
	if n, err := writes.Write([]byte("hello")); n != 0 || !errors.Is(err, rejected) {
		t.Errorf("wrote %d bytes to a rejected peer, error %v", n, err)
	}
	for what, far := range map[string]net.Conn{"that was read": readFar, "that was written to": writeFar} {
		if n, err := far.Read(buf); n != 0 || !errors.Is(err, io.EOF) {
			t.Errorf("the other side of the stream %s reads %d bytes, %v", what, n, err)
		}
	}
}
