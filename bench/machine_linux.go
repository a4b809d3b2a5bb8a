package main

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"
)

func thisMachine(folder string) machine {
	m := machine{cpu: "a processor of unknown model", system: "Linux", files: "a file system of unknown type"}
	if cpu := lineOf("/proc/cpuinfo", "model name"); cpu != "" {
		m.cpu = cpu
	}
	if release, err := os.ReadFile("/proc/sys/kernel/osrelease"); err == nil {
		m.system = "Linux " + strings.TrimSpace(string(release))
	}
	if files := fileSystem(folder); files != "" {
		m.files = files
	}
	return m
}

// lineOf returns the value of the first line "name: value" in file.
func lineOf(file, name string) string {
	b, err := os.ReadFile(file)
	if err != nil {
		return ""
	}
	for s := bufio.NewScanner(bytes.NewReader(b)); s.Scan(); {
		if before, after, ok := strings.Cut(s.Text(), ":"); ok && strings.TrimSpace(before) == name {
			return strings.TrimSpace(after)
		}
	}
	return ""
}

// fileSystem returns the type of the file system that contains folder.
func fileSystem(folder string) (kind string) {
	path, err := filepath.EvalSymlinks(folder)
	if err != nil {
		return ""
	}
	if path, err = filepath.Abs(path); err != nil {
		return ""
	}
	b, err := os.ReadFile("/proc/self/mounts")
	if err != nil {
		return ""
	}
	best := -1
	for s := bufio.NewScanner(bytes.NewReader(b)); s.Scan(); {
		fields := strings.Fields(s.Text())
		if len(fields) < 3 {
			continue
		}
		// A later mount hides an earlier mount at the same path.
		if at := strings.TrimSuffix(fields[1], "/") + "/"; strings.HasPrefix(path+"/", at) && len(at) >= best {
			best, kind = len(at), fields[2]
		}
	}
	return kind
}

// read fills u with the resource usage of this process.
func (u *usage) read() error {
	var r syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &r); err != nil {
		return err
	}
	u.CPU = time.Duration(r.Utime.Nano() + r.Stime.Nano())
	b, err := os.ReadFile("/proc/self/statm")
	if err != nil {
		return err
	}
	var size, resident int64
	if _, err := fmt.Sscan(string(b), &size, &resident); err != nil {
		return fmt.Errorf("/proc/self/statm: %w", err)
	}
	u.Resident = resident * int64(os.Getpagesize())
	// These counters cover read and write. UDP packets use other system calls.
	for _, name := range []string{"rchar", "wchar"} {
		n, err := strconv.ParseInt(lineOf("/proc/self/io", name), 10, 64)
		if err != nil {
			return fmt.Errorf("/proc/self/io: %w", err)
		}
		u.Streamed += n
	}
	return nil
}

// read fills t with this machine's loopback counters.
func (t *traffic) read() error {
	// The first fields are received bytes and packets. Loopback receives everything it sends.
	fields := strings.Fields(lineOf("/proc/net/dev", "lo"))
	if len(fields) < 2 {
		return errors.New("/proc/net/dev: no lo")
	}
	_, err := fmt.Sscan(fields[0]+" "+fields[1], &t.bytes, &t.packets)
	return err
}

// ignoreInterrupt ignores Ctrl-C, because the parent ends its members.
func ignoreInterrupt() { signal.Ignore(syscall.SIGINT, syscall.SIGPIPE) }

// syncData syncs f as the library syncs its log.
func syncData(f *os.File) error { return syscall.Fdatasync(int(f.Fd())) }
