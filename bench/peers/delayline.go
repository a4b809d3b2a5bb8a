//go:build linux

package main

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// The delay line is a process that carries IP packets between the TUN devices of the hosts. It
// replaces netem, which some kernels lack. It sleeps in ppoll, because Go's timers have steps of
// 1 ms. Its system calls bypass Go's scheduler, which would wake a second thread for many of them.

const (
	firstDevice = 3    // the descriptor of the first host's device; the others follow
	maxPacket   = 1500 // the MTU of a TUN device
)

type packet struct {
	due  time.Time
	host int
	data []byte
}

type delayLine struct {
	delay  time.Duration // in one direction
	queue  []packet      // in the order of arrival
	buffer [maxPacket]byte
}

// serveDelayLine forwards packets until its standard input ends. Each 8 bytes of that input are a
// new delay.
func serveDelayLine([]string) error {
	var line delayLine
	var files []unix.PollFd
	for host := range hostCount {
		files = append(files, unix.PollFd{Fd: int32(firstDevice + host), Events: unix.POLLIN})
	}
	files = append(files, unix.PollFd{Fd: int32(unix.Stdin), Events: unix.POLLIN})
	for {
		if err := line.wait(files); err != nil {
			return err
		}
		for i, file := range files {
			if file.Revents == 0 {
				continue
			}
			n, err := transfer(unix.SYS_READ, int(file.Fd), line.buffer[:])
			if err != nil || n == 0 {
				return err
			}
			if i < hostCount {
				line.enqueue(line.buffer[:n])
			} else {
				line.delay = time.Duration(binary.NativeEndian.Uint64(line.buffer[:n]))
			}
		}
		if err := line.deliver(); err != nil {
			return err
		}
	}
}

// wait blocks until a file is readable, a packet is due, or a signal arrives.
func (l *delayLine) wait(files []unix.PollFd) error {
	var timeout *unix.Timespec
	if len(l.queue) > 0 {
		timeout = new(unix.NsecToTimespec(max(0, time.Until(l.queue[0].due).Nanoseconds())))
	}
	_, _, errno := unix.RawSyscall6(unix.SYS_PPOLL,
		uintptr(unsafe.Pointer(&files[0])), uintptr(len(files)), uintptr(unsafe.Pointer(timeout)), 0, 0, 0)
	if errno != 0 && errno != unix.EINTR {
		return fmt.Errorf("delay line: ppoll: %w", errno)
	}
	return nil
}

// enqueue keeps a copy of a packet. It drops packets for no host, such as those of IPv6.
func (l *delayLine) enqueue(data []byte) {
	if len(data) < ipHeaderSize || data[0]>>4 != 4 {
		return
	}
	destination := [4]byte(data[16:])
	for host := range hostCount {
		if hostIP(host).As4() == destination {
			l.queue = append(l.queue, packet{due: time.Now().Add(l.delay), host: host, data: bytes.Clone(data)})
		}
	}
}

// deliver sends the first packet if it is due. It sends only one, because the delay of a new packet
// does not begin until the line reads it.
func (l *delayLine) deliver() error {
	if len(l.queue) == 0 || time.Until(l.queue[0].due) > 0 {
		return nil
	}
	first := l.queue[0]
	l.queue = l.queue[1:]
	_, err := transfer(unix.SYS_WRITE, firstDevice+first.host, first.data)
	return err
}

// transfer makes the system call read or write.
func transfer(call uintptr, fd int, data []byte) (int, error) {
	n, _, errno := unix.RawSyscall(call, uintptr(fd), uintptr(unsafe.Pointer(&data[0])), uintptr(len(data)))
	if errno != 0 {
		return 0, fmt.Errorf("delay line: descriptor %d: %w", fd, errno)
	}
	return int(n), nil
}
