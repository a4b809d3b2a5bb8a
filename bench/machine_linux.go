package main

import (
	"bufio"
	"bytes"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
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

// ignoreInterrupt ignores Ctrl-C, because the parent ends its members.
func ignoreInterrupt() { signal.Ignore(syscall.SIGINT, syscall.SIGPIPE) }
