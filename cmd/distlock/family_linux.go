package main

import (
	"bytes"
	"fmt"
	"os"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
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

// descendantsOutside returns the descendants of this process that are not in group. Programs such
// as timeout, setsid and interactive shells start groups of their own.
func descendantsOutside(group int) (pids []int) {
	if self, _ := os.Readlink("/proc/self"); self != strconv.Itoa(os.Getpid()) {
		return nil // /proc is missing, or has the numbers of another namespace
	}
	type process struct{ pid, group int }
	children := map[int][]process{}
	entries, _ := os.ReadDir("/proc") // the caller tries again
	for _, entry := range entries {
		pid, err := strconv.Atoi(entry.Name())
		if err != nil {
			continue
		}
		// The file reads "pid (name) state parent group …", and the name may contain anything.
		stat, _ := os.ReadFile("/proc/" + entry.Name() + "/stat") // empty if the process has ended
		var state string
		var parent, own int
		if _, err := fmt.Sscan(string(stat[bytes.LastIndexByte(stat, ')')+1:]), &state, &parent, &own); err == nil {
			children[parent] = append(children[parent], process{pid, own})
		}
	}
	for queue := []int{os.Getpid()}; len(queue) > 0; queue = queue[1:] {
		for _, child := range children[queue[0]] {
			if queue = append(queue, child.pid); child.group != group {
				pids = append(pids, child.pid)
			}
		}
		delete(children, queue[0]) // a reused number must not make a cycle
	}
	return pids
}
