//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"
)

// freeAddresses returns n unused loopback addresses, outside the ranges of package testport.
func freeAddresses(n int) ([]string, error) {
	var addrs []string
	for port := 5000; port < 6000; port++ {
		if l, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", port)); err == nil {
			addrs = append(addrs, l.Addr().String())
			l.Close()
		}
		if len(addrs) == n {
			return addrs, nil
		}
	}
	return nil, errors.New("too few free ports from 5000 to 6000")
}

// fsyncTime returns the median time in µs to overwrite and sync 4 KiB in dir.
func fsyncTime(dir string) (float64, error) {
	f, err := os.Create(filepath.Join(dir, "fsync"))
	if err != nil {
		return 0, err
	}
	defer f.Close()
	page, times := make([]byte, 4096), make([]float64, 50)
	for i := range times {
		began := time.Now()
		_, err := f.WriteAt(page, 0)
		if err := errors.Join(err, f.Sync()); err != nil {
			return 0, err
		}
		times[i] = time.Since(began).Seconds() * 1e6
	}
	return median(times), nil
}

// cpuUsage watches the processes for d and returns the processor time of each, in ms per second.
func cpuUsage(ctx context.Context, processes []*exec.Cmd, d time.Duration) ([]float64, error) {
	before, err := cpuTimes(processes)
	if err != nil {
		return nil, err
	}
	began := time.Now()
	pause(ctx, d)
	usage, err := cpuTimes(processes)
	for i := range usage {
		usage[i] = (usage[i] - before[i]) / time.Since(began).Seconds()
	}
	return usage, err
}

// cpuTimes reads the processes' CPU clocks, in ms. The times in /proc/pid/stat have steps of 10 ms.
func cpuTimes(processes []*exec.Cmd) (times []float64, err error) {
	for _, p := range processes {
		var t unix.Timespec
		clock := int32(^p.Process.Pid<<3 | 2) // as in clock_getcpuclockid(3)
		if err := unix.ClockGettime(clock, &t); err != nil {
			return nil, fmt.Errorf("processor time of %s: %w", p, err)
		}
		times = append(times, float64(t.Nano())/1e6)
	}
	return times, nil
}

// hasExited reports whether p has exited. The caller must still call p.Wait.
func hasExited(p *exec.Cmd) bool {
	var info unix.Siginfo
	err := unix.Waitid(unix.P_PID, p.Process.Pid, &info, unix.WEXITED|unix.WNOHANG|unix.WNOWAIT, nil)
	return err != nil || info.Signo != 0
}
