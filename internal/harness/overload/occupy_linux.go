package overload

import (
	"syscall"
	"time"
	"unsafe"
)

// occupy sleeps in a raw system call, during which Go's processor runs no other goroutine. Unlike
// computing, that leaves the machine to the other processes of a test.
func occupy(d time.Duration) {
	slice := syscall.NsecToTimespec(int64(d))
	_, _, _ = syscall.RawSyscall(syscall.SYS_NANOSLEEP, uintptr(unsafe.Pointer(&slice)), 0, 0)
}
