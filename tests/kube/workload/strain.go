//go:build linux

package workload

import (
	"context"
	"runtime"
	"sync"
	"syscall"
	"time"
	"unsafe"
)

// strain keeps the process as busy as the options say, until ctx ends.
func strain(ctx context.Context) {
	var busy sync.WaitGroup
	for range options.Computing {
		busy.Go(func() {
			for ctx.Err() == nil {
			}
		})
	}
	if options.Occupying > 0 {
		runtime.GOMAXPROCS(1)
	}
	for range options.Occupying {
		busy.Go(func() {
			for ctx.Err() == nil {
				occupy(10 * time.Millisecond)
			}
		})
	}
	busy.Wait()
}

// occupy sleeps in a raw system call, during which Go's processor runs no other goroutine.
func occupy(d time.Duration) {
	slice := syscall.NsecToTimespec(int64(d))
	_, _, _ = syscall.RawSyscall(syscall.SYS_NANOSLEEP, uintptr(unsafe.Pointer(&slice)), 0, 0)
	runtime.Gosched()
}
