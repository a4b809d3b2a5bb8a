//go:build linux

package main

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"
)

const (
	serverCount = 3
	settleTime  = 5 * time.Second // lets the servers finish their start before the idle measurement
	spareTime   = time.Minute     // a turn fails if it takes this much longer than its measurements
)

// system is a lock service and its results.
type system struct {
	name   string
	color  string
	dashed bool
	// server returns the command of server i. Clients use the first three of the six addresses.
	server func(i int, addrs []string, dir string) []string
	// load is the command of the load process, without the servers' addresses.
	load  []string
	turns []turn
}

// turn holds the results of one system in one round.
type turn struct {
	fsync   float64 // µs
	idle    float64 // ms of processor time per second, for all servers together
	client  float64 // the same for the idle load process
	results [len(workloads)]result
	busy    result // of one caller in a busy process
}

// takeTurn measures a new cluster. It leaves no process and no file behind.
func (s *system) takeTurn(ctx context.Context) error {
	planned := time.Duration(len(workloads)+2)*(*warmUp+*measured) + *busyFor
	ctx, cancel := context.WithTimeout(ctx, planned+spareTime)
	defer cancel()
	dir, err := os.MkdirTemp(*dataDir, "bench-peers-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	log, err := os.Create(filepath.Join(dir, "log"))
	if err != nil {
		return err
	}
	defer log.Close()
	c := &cluster{dir: dir, log: log}
	if !*noSecret {
		c.secret = rand.Text() + rand.Text()
	}
	defer c.kill()
	t, err := c.measure(ctx, s)
	if err != nil {
		text, _ := os.ReadFile(log.Name())
		return fmt.Errorf("%w\n%s", errors.Join(ctx.Err(), err), text)
	}
	s.turns = append(s.turns, t)
	return nil
}

// cluster owns the processes of one turn.
type cluster struct {
	dir       string
	log       *os.File
	secret    string
	processes []*exec.Cmd // the servers, then the load process
	requests  *json.Encoder
	replies   *json.Decoder
}

func (c *cluster) measure(ctx context.Context, s *system) (t turn, err error) {
	if t.fsync, err = fsyncTime(c.dir); err != nil {
		return t, err
	}
	if err = c.start(ctx, s); err != nil {
		return t, err
	}
	pause(ctx, settleTime)
	usage, err := cpuUsage(ctx, c.processes, 2**measured)
	if err != nil {
		return t, err
	}
	t.idle, t.client = usage[0]+usage[1]+usage[2], usage[serverCount]
	for i, w := range workloads {
		if t.results[i], err = c.ask(request{Workload: w, WarmUp: *warmUp, Measured: *measured}); err != nil {
			return t, fmt.Errorf("%s: %w", w, err)
		}
	}
	if t.busy, err = c.ask(request{Workload: workload{Callers: 1}, WarmUp: *warmUp, Measured: *busyFor, Busy: true}); err != nil {
		return t, fmt.Errorf("a busy caller: %w", err)
	}
	for _, p := range c.processes {
		if hasExited(p) { // two servers would still grant locks, with less work
			return t, fmt.Errorf("%s has exited", p)
		}
	}
	return t, nil
}

// ask lets the load process measure.
func (c *cluster) ask(r request) (reply result, err error) {
	if err := c.requests.Encode(r); err != nil {
		return reply, err
	}
	err = c.replies.Decode(&reply)
	return reply, err
}

// start starts all processes and waits until the load process has taken its first lock.
func (c *cluster) start(ctx context.Context, s *system) error {
	addrs, err := freeAddresses(2 * serverCount)
	if err != nil {
		return err
	}
	for i := range serverCount {
		dir, err := os.MkdirTemp(c.dir, "server-")
		if err != nil {
			return err
		}
		server := c.command(ctx, s.server(i, addrs, dir))
		server.Stdout = c.log
		if err := server.Start(); err != nil {
			return err
		}
	}
	load := c.command(ctx, append(s.load, addrs[:serverCount]...))
	in, inErr := load.StdinPipe()
	out, outErr := load.StdoutPipe()
	if err := errors.Join(inErr, outErr, load.Start()); err != nil {
		return err
	}
	c.requests, c.replies = json.NewEncoder(in), json.NewDecoder(out)
	return c.replies.Decode(new(string))
}

// command prepares a process. The process dies when ctx ends, and also if this program is killed.
func (c *cluster) command(ctx context.Context, args []string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Env = append(cmd.Environ(), secretVariable+"="+c.secret)
	cmd.Stderr = c.log
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	c.processes = append(c.processes, cmd)
	return cmd
}

func (c *cluster) kill() {
	for _, p := range c.processes {
		if p.Process != nil {
			_ = p.Process.Kill()
			_ = p.Wait()
		}
	}
}

// pause blocks for d or until ctx ends.
func pause(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}
