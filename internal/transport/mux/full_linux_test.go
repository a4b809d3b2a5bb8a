package mux

import (
	"errors"
	"testing"

	"golang.org/x/sys/unix"
)

func TestFullWithoutFileDescriptors(t *testing.T) {
	limit := func(l *unix.Rlimit) {
		t.Helper()
		if err := unix.Setrlimit(unix.RLIMIT_NOFILE, l); err != nil {
			t.Fatal(err)
		}
	}
	var before unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &before); err != nil {
		t.Fatal(err)
	}
	m := &Mux{cfg: Config{Hold: System().Hold}}
	if err := m.Full(); err != nil {
		t.Error(err)
	}
	limit(&unix.Rlimit{Cur: 3, Max: before.Max})
	err := m.Full()
	limit(&before)
	if !errors.Is(err, unix.EMFILE) {
		t.Errorf("without a file descriptor: %v", err)
	}
}
