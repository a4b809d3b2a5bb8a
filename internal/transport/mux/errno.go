package mux

import (
	"errors"
	"io"
	"runtime"
	"slices"
	"syscall"
)

// This file decides what the error of a socket means. On Windows, package syscall has constants
// such as ECONNREFUSED too, but no call returns them. So other code must not compare with them.

// The error numbers of Windows Sockets. No other system has numbers this high.
const (
	wsaAccess       syscall.Errno = 10013 // WSAEACCES
	wsaTooManyFiles syscall.Errno = 10024 // WSAEMFILE
	wsaAddrInUse    syscall.Errno = 10048 // WSAEADDRINUSE
	wsaAddrNotAvail syscall.Errno = 10049 // WSAEADDRNOTAVAIL
	wsaConnAborted  syscall.Errno = 10053 // WSAECONNABORTED
	wsaConnReset    syscall.Errno = 10054 // WSAECONNRESET
	wsaConnRefused  syscall.Errno = 10061 // WSAECONNREFUSED
)

// NothingListens reports whether the error of a Dial shows that no program has the port.
func NothingListens(err error) bool { return hasErrno(err, syscall.ECONNREFUSED, wsaConnRefused) }

// ClosedByPeer reports whether err shows that the other side has closed or reset a stream. Windows
// calls a stream aborted if this side has written to it after the other side has closed it.
func ClosedByPeer(err error) bool {
	return errors.Is(err, io.EOF) || hasErrno(err, syscall.ECONNRESET, wsaConnReset, wsaConnAborted)
}

// OutOfFiles reports whether err says that no file descriptor is left.
func OutOfFiles(err error) bool {
	const tooManyOpenFiles = 4 // ERROR_TOO_MANY_OPEN_FILES; other systems use the number for EINTR
	if runtime.GOOS == "windows" && hasErrno(err, tooManyOpenFiles) {
		return true
	}
	return hasErrno(err, syscall.EMFILE, syscall.ENFILE, wsaTooManyFiles)
}

// AddressInUse reports whether the error of a Listen shows that another socket has the port.
func AddressInUse(err error) bool { return hasErrno(err, syscall.EADDRINUSE, wsaAddrInUse) }

// addressNotLocal reports whether the error of a Listen shows that no interface has the address.
func addressNotLocal(err error) bool { return hasErrno(err, syscall.EADDRNOTAVAIL, wsaAddrNotAvail) }

// portForbidden reports whether Listen has failed on a privileged or reserved port.
func portForbidden(err error) bool { return hasErrno(err, syscall.EACCES, wsaAccess) }

func hasErrno(err error, numbers ...syscall.Errno) bool {
	return slices.ContainsFunc(numbers, func(n syscall.Errno) bool { return errors.Is(err, n) })
}
