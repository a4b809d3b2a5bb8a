package base

import "golang.org/x/sys/unix"

// bootID selects mach_continuous_time, which includes time spent asleep (gen/clock_gettime.c in
// Apple's Libc). Go's own clock uses mach_absolute_time, which doesn't. CLOCK_MONOTONIC includes
// sleep too, but Libc derives it from the wall clock.
const bootID = unix.CLOCK_MONOTONIC_RAW
