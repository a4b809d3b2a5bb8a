//go:build linux

package main

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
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
	page := make([]byte, 4096)
	times := make([]float64, 50)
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

// cpuUsage returns the processor time of each process during a call, in ms per second.
func cpuUsage(processes []*exec.Cmd, during func() error) ([]float64, error) {
	before, err := cpuTimes(processes)
	if err != nil {
		return nil, err
	}
	began := time.Now()
	if err := during(); err != nil {
		return nil, err
	}
	usage, err := cpuTimes(processes)
	for i := range usage {
		usage[i] = (usage[i] - before[i]) / time.Since(began).Seconds()
	}
	return usage, err
}

// cpuTimes returns the processor time of each process, in ms. It includes the running children,
// because PostgreSQL has one for each connection.
func cpuTimes(processes []*exec.Cmd) (times []float64, err error) {
	for _, p := range processes {
		total, clockErr := cpuTime(p.Process.Pid)
		children, err := os.ReadFile(fmt.Sprintf("/proc/%d/task/%[1]d/children", p.Process.Pid))
		if err := errors.Join(clockErr, err); err != nil {
			return nil, fmt.Errorf("processor time of %s: %w", p, err)
		}
		for child := range strings.FieldsSeq(string(children)) {
			pid, err := strconv.Atoi(child)
			if err != nil {
				return nil, err
			}
			if t, err := cpuTime(pid); err == nil { // the child may have exited
				total += t
			}
		}
		times = append(times, total)
	}
	return times, nil
}

// cpuTime reads the CPU clock of a process, in ms. The times in /proc/pid/stat have steps of 10 ms.
func cpuTime(pid int) (float64, error) {
	var t unix.Timespec
	clock := int32(^pid<<3 | 2) // as in clock_getcpuclockid(3)
	err := unix.ClockGettime(clock, &t)
	return float64(t.Nano()) / 1e6, err
}

// hasExited reports whether p has exited. The caller must still call p.Wait.
func hasExited(p *exec.Cmd) bool {
	var info unix.Siginfo
	err := unix.Waitid(unix.P_PID, p.Process.Pid, &info, unix.WEXITED|unix.WNOHANG|unix.WNOWAIT, nil)
	return err != nil || info.Signo != 0
}
