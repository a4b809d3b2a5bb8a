package main

import (
	"context"
	"errors"
	"os"
	"strconv"
	"syscall"
)

// thisMachine knows the processes of one test by their process IDs. It implements
// distlock.Platform.
type thisMachine struct{}

func (thisMachine) Self(context.Context) (id, machine string, err error) {
	return strconv.Itoa(os.Getpid()), "localhost", nil
}

func (thisMachine) Gone(_ context.Context, id string) (bool, error) {
	pid, err := strconv.Atoi(id)
	if err != nil {
		return false, err
	}
	process, err := os.FindProcess(pid)
	if err != nil {
		return false, err
	}
	hasEnded := errors.Is(process.Signal(syscall.Signal(0)), os.ErrProcessDone)
	return hasEnded, process.Release()
}
