package main

import (
	"errors"
	"os"
	"strconv"
	"syscall"
)

// lowerPriority gives this process only the processor time that other processes leave unused, as if
// it ran on a separate machine. Linux keeps a priority per thread, and a new thread inherits the
// priority of its creator.
func lowerPriority() error {
	const least = 19
	tasks, err := os.ReadDir("/proc/self/task")
	if err != nil {
		return err
	}
	for _, task := range tasks {
		id, err := strconv.Atoi(task.Name())
		if err != nil {
			return err
		}
		// ESRCH means that the thread has ended.
		if err := syscall.Setpriority(syscall.PRIO_PROCESS, id, least); err != nil && !errors.Is(err, syscall.ESRCH) {
			return err
		}
	}
	return nil
}
