package main

import (
	"bytes"
	"fmt"
	"os"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

const (
	// listsDescendants reports whether descendants works.
	listsDescendants = true
	// hidesTheSupervisor reports whether "killall distlock" and pkill miss the supervisor. The relay
	// needs that. Linux names a process after the path that executable returns.
	hidesTheSupervisor = true
)

// executable returns a path of this program that also works after an update has replaced the file.
func executable() (string, error) {
	const self = "/proc/self/exe"
	_, err := os.Stat(self)
	if err != nil {
		return findProgram(os.Args[0])
	}
	return self, nil
}

// adoptOrphans makes this process the parent of descendants whose own parent ends, such as daemons.
func adoptOrphans() {
	_ = unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) // otherwise the process group must do
}

// dieWithParent makes the kernel kill the child when the thread that has started it ends.
func dieWithParent(attr *syscall.SysProcAttr) { attr.Pdeathsig = unix.SIGKILL }

// descendants returns the descendants of this process.
func descendants() (all []descendant) {
	if self, _ := os.Readlink("/proc/self"); self != strconv.Itoa(os.Getpid()) {
		return nil // /proc is missing, or has the numbers of another namespace
	}
	children := map[int][]descendant{}
	entries, _ := os.ReadDir("/proc") // the caller tries again
	for _, entry := range entries {
		if p, ok := readProcess(entry.Name()); ok {
			children[p.parent] = append(children[p.parent], p)
		}
	}
	for queue := []int{os.Getpid()}; len(queue) > 0; queue = queue[1:] {
		for _, child := range children[queue[0]] {
			queue = append(queue, child.pid)
			all = append(all, child)
		}
		delete(children, queue[0]) // a reused number must not make a cycle
	}
	return all
}

// readProcess reads the entry name of /proc. It fails for other entries than those of processes.
func readProcess(name string) (p descendant, ok bool) {
	pid, err := strconv.Atoi(name)
	if err != nil {
		return p, false
	}
	// The file reads "pid (name) state parent group …", and the name may contain anything. The
	// constants count from the state.
	const parent, group, ignored = 1, 2, 30
	stat, _ := os.ReadFile("/proc/" + name + "/stat") // empty if the process has ended
	fields := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:]))
	if len(fields) <= ignored {
		return p, false
	}
	p.pid = pid
	_, err = fmt.Sscan(fields[parent]+" "+fields[group]+" "+fields[ignored], &p.parent, &p.group, &p.ignored)
	return p, err == nil
}
