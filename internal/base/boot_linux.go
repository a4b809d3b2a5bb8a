package base

import "golang.org/x/sys/unix"

const bootID = unix.CLOCK_BOOTTIME
