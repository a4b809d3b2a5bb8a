package mux

import (
	"fmt"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
)

func TestErrorsMeanTheSameOnEachSystem(t *testing.T) {
	meanings := map[string]struct {
		matches func(error) bool
		errs    []error
	}{
		"NothingListens":  {NothingListens, []error{syscall.ECONNREFUSED, syscall.Errno(10061)}},
		"ClosedByPeer":    {ClosedByPeer, []error{io.EOF, syscall.ECONNRESET, syscall.Errno(10053), syscall.Errno(10054)}},
		"OutOfFiles":      {OutOfFiles, []error{syscall.EMFILE, syscall.ENFILE, syscall.Errno(10024)}},
		"AddressInUse":    {AddressInUse, []error{syscall.EADDRINUSE, syscall.Errno(10048)}},
		"addressNotLocal": {addressNotLocal, []error{syscall.EADDRNOTAVAIL, syscall.Errno(10049)}},
		"portForbidden":   {portForbidden, []error{syscall.EACCES, syscall.Errno(10013)}},
	}
	for want, meaning := range meanings {
		for _, cause := range meaning.errs {
			err := fmt.Errorf("wrapped: %w", &net.OpError{Err: os.NewSyscallError("call", cause)})
			for name, other := range meanings {
				if got := other.matches(err); got != (name == want) {
					t.Errorf("%s(%v) = %t, want %t", name, err, got, name == want)
				}
			}
		}
	}
}

// The numbers in errno.go are those that this system really returns.
func TestErrorsOfRealSockets(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	addr := l.Addr().String()
	near, err := System().Dial(t.Context(), addr)
	if err != nil {
		t.Fatal(err)
	}
	defer near.Close()
	far, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	if err := far.(*net.TCPConn).SetLinger(0); err != nil { // so that Close resets the stream
		t.Fatal(err)
	}
	far.Close()
	if _, err := near.Read(make([]byte, 1)); !ClosedByPeer(err) {
		t.Errorf("a read after a reset: %v", err)
	}
	l.Close()
	if _, err := System().Dial(t.Context(), addr); !NothingListens(err) {
		t.Errorf("a dial to a closed port: %v", err)
	}
}
