package lifecycle

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"syscall"
)

// socketName returns an address in the abstract namespace. Like a port, it belongs to one network
// namespace, and the kernel frees it when its process exits.
func (l lingering) socketName() string {
	return fmt.Sprintf("@distlock-%x", sha256.Sum256([]byte(l.name+"\x00"+l.bound)))
}

// acquire returns the resources that show the mark: a socket for the port, and a shared lock on the
// DataDir itself.
func (l lingering) acquire() (held []io.Closer) {
	//nolint:forbidigo // this is no port: it only reserves a name, and nothing reads from it
	if socket, err := net.ListenPacket("unixgram", l.socketName()); err == nil {
		held = append(held, socket)
	}
	if dir, err := lockDirectory(l.dir, syscall.LOCK_SH); err == nil {
		held = append(held, dir)
	}
	return held
}

// isAbsent reports whether no process has the mark. A process that can't tell reports false,
// because its predecessor may have failed to set the mark in the same way.
func (l lingering) isAbsent() bool {
	//nolint:forbidigo // this only looks the name up, and sends nothing
	socket, err := net.Dial("unixgram", l.socketName())
	if err == nil {
		_ = socket.Close() // nothing was sent
	}
	if !errors.Is(err, syscall.ECONNREFUSED) {
		return false
	}
	if l.dir == "" {
		return true
	}
	dir, err := lockDirectory(l.dir, syscall.LOCK_EX)
	return err == nil && dir.Close() == nil
}

func lockDirectory(path string, mode int) (*os.File, error) {
	dir, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	if err := syscall.Flock(int(dir.Fd()), mode|syscall.LOCK_NB); err != nil {
		return nil, errors.Join(err, dir.Close())
	}
	return dir, nil
}
