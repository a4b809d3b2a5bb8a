package mux

import (
	"errors"
	"io"
	"runtime"
	"slices"
	"syscall"
)

// This file classifies socket errors. Other code must use these helpers rather than compare against
// constants such as syscall.ECONNREFUSED: those are defined on Windows too, but no call ever
// returns them there.

// Windows Sockets error numbers. No other system uses numbers this high.
const (
	wsaAccess       syscall.Errno = 10013 // WSAEACCES
	wsaTooManyFiles syscall.Errno = 10024 // WSAEMFILE
	wsaAddrInUse    syscall.Errno = 10048 // WSAEADDRINUSE
	wsaAddrNotAvail syscall.Errno = 10049 // WSAEADDRNOTAVAIL
	wsaConnAborted  syscall.Errno = 10053 // WSAECONNABORTED
	wsaConnReset    syscall.Errno = 10054 // WSAECONNRESET
	wsaConnRefused  syscall.Errno = 10061 // WSAECONNREFUSED
)

// NothingListens reports whether a Dial error shows that nothing is listening on the port.
func NothingListens(err error) bool { return hasErrno(err, syscall.ECONNREFUSED, wsaConnRefused) }

// ClosedByPeer reports whether err shows that the peer closed or reset a stream. Windows reports a
// stream as aborted if we write to it after the peer has closed it.
func ClosedByPeer(err error) bool {
	return errors.Is(err, io.EOF) || hasErrno(err, syscall.ECONNRESET, wsaConnReset, wsaConnAborted)
}

// OutOfFiles reports whether err indicates file descriptor exhaustion.
func OutOfFiles(err error) bool {
	const tooManyOpenFiles = 4 // ERROR_TOO_MANY_OPEN_FILES; other systems use the number for EINTR
	if runtime.GOOS == "windows" && hasErrno(err, tooManyOpenFiles) {
		return true
	}
	return hasErrno(err, syscall.EMFILE, syscall.ENFILE, wsaTooManyFiles)
}

// AddressInUse reports whether a Listen error shows that another socket is bound to the port.
func AddressInUse(err error) bool { return hasErrno(err, syscall.EADDRINUSE, wsaAddrInUse) }

// addressNotLocal reports whether a Listen error shows that no local interface has the address.
func addressNotLocal(err error) bool { return hasErrno(err, syscall.EADDRNOTAVAIL, wsaAddrNotAvail) }

// portForbidden reports whether Listen failed because the port is privileged or reserved.
func portForbidden(err error) bool { return hasErrno(err, syscall.EACCES, wsaAccess) }

func hasErrno(err error, numbers ...syscall.Errno) bool {
	return slices.ContainsFunc(numbers, func(n syscall.Errno) bool { return errors.Is(err, n) })
}
