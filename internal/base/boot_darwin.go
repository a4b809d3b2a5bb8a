package base

import "golang.org/x/sys/unix"

// bootID reads mach_continuous_time, which counts sleep (gen/clock_gettime.c in Apple's Libc). Go's
// own clock reads mach_absolute_time, which does not. CLOCK_MONOTONIC counts sleep too, but Libc
// derives it from the wall clock.
const bootID = unix.CLOCK_MONOTONIC_RAW
