//go:build long && unix

package main

import (
	"bufio"
	"context"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/testkit/subprocess"
	"github.com/godistlock/distlock/internal/testkit/testport"
)

const (
	playServer = "LOCKSERVER_TEST_PLAY" // makes the test binary run the example
	delay      = 6 * time.Second
	endless    = 6000 // steps of a worker: a minute
)

func TestMain(m *testing.M) {
	if os.Getenv(playServer) == "" {
		os.Exit(m.Run())
	}
	go main()
	_, _ = io.Copy(io.Discard, os.Stdin) // ends with the parent
}

type process struct {
	*subprocess.Child
	web string
}

// startServers starts a cluster of three servers, and waits until they are ready.
func startServers(t *testing.T) (all []process) {
	binds := testport.LockServer.Pick(t, 3)
	for i, web := range testport.LockServer.Pick(t, 3) {
		child, err := subprocess.Start(subprocess.Config{
			Args: []string{"-http", web, "-delay", delay.String()}, Log: filepath.Join(t.TempDir(), "log"),
			Env: []string{
				playServer + "=1", "DISTLOCK_BIND=" + binds[i], "DISTLOCK_PEERS=" + strings.Join(binds, ","), "DISTLOCK_INSECURE=true",
				// The delay exceeds the SessionTTL, so it needs storage.
				"DISTLOCK_SESSION_TTL=3s", "DISTLOCK_DATA_DIR=" + t.TempDir(),
			},
		})
		check(t, err)
		t.Cleanup(func() {
			_ = child.Kill() // the test may have killed it
			_ = child.Wait()
			if t.Failed() {
				t.Log(child.LogTail(2000))
			}
		})
		all = append(all, process{child, web})
	}
	deadline := time.Now().Add(time.Minute)
	for _, p := range all {
		for !p.isReady() {
			if time.Now().After(deadline) {
				t.Fatal("the servers do not become ready")
			}
			sleep(t.Context(), 20*time.Millisecond)
		}
	}
	return all
}

func (p process) isReady() bool {
	response, err := http.Get("http://" + p.web + "/readyz")
	if err != nil {
		return false
	}
	defer response.Body.Close()
	return response.StatusCode == http.StatusOK
}

// worker is a process of testdata/worker.py.
type worker struct {
	t     *testing.T
	kill  func()
	lines *bufio.Scanner
}

func startWorker(t *testing.T, server process, waitSeconds, steps int) worker {
	ctx, kill := context.WithTimeout(t.Context(), time.Minute)
	cmd := exec.CommandContext(ctx, "python3", "-B", "-u", "testdata/worker.py", server.web, strconv.Itoa(waitSeconds), strconv.Itoa(steps))
	cmd.Env = append(os.Environ(), "PYTHONPATH=.")
	out, err := cmd.StdoutPipe()
	check(t, err)
	cmd.Stderr = t.Output()
	check(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() }) // the end of ctx has killed it
	return worker{t, kill, bufio.NewScanner(out)}
}

// says waits for the next line, which must begin with word. It returns the rest of the line.
func (w worker) says(word string) string {
	w.t.Helper()
	return awaitLine(w.t, w.lines, "", word)
}

func (w worker) begins() (fence uint64) {
	w.t.Helper()
	fence, err := strconv.ParseUint(w.says("began"), 10, 64)
	check(w.t, err)
	return fence
}

func TestLongPythonClient(t *testing.T) {
	if _, err := exec.LookPath("python3"); err != nil {
		t.Skip("python3 is not installed")
	}
	var cases sync.WaitGroup // they mostly wait, so all run at once
	defer cases.Wait()
	for name, test := range map[string]func(*testing.T, []process){
		"server killed": func(t *testing.T, servers []process) { loseServer(t, servers, servers[0].Kill) },
		"server paused": pauseServer,
		"client killed": killClient,
		"no wait":       tryWithoutWaiting,
		"block raises":  raiseInBlock,
	} {
		cases.Go(func() { t.Run(name, func(t *testing.T) { test(t, startServers(t)) }) })
	}
}

// loseServer checks that a worker whose server fails has time to stop before the next one begins.
func loseServer(t *testing.T, servers []process, fail func() error) {
	first := startWorker(t, servers[0], 60, endless)
	old := first.begins()
	second := startWorker(t, servers[1], 60, 1)
	check(t, fail())
	first.says("stopped")
	stopped := time.Now()
	fence := second.begins()
	if gap := time.Since(stopped); gap < delay-clientTimeout || fence <= old {
		t.Errorf("fence %d follows %d, %s after the first worker stopped", fence, old, gap)
	}
	first.says("failed")
	second.says("stopped")
	second.says("released")
}

func pauseServer(t *testing.T, servers []process) {
	loseServer(t, servers, servers[0].Pause)
	check(t, servers[0].Resume())
	startWorker(t, servers[0], 60, 1).begins()
}

func killClient(t *testing.T, servers []process) {
	first := startWorker(t, servers[0], 60, endless)
	first.begins()
	// This wait is longer than clientTimeout, so only heartbeats keep both workers going.
	if why := startWorker(t, servers[1], 3, 1).says("failed"); !strings.Contains(why, "not granted within") {
		t.Errorf("the impatient worker fails with: %s", why)
	}
	killed := time.Now()
	first.kill()
	startWorker(t, servers[1], 60, 1).begins()
	if took := time.Since(killed); took < delay {
		t.Errorf("the next worker begins %s after the kill", took)
	}
}

func tryWithoutWaiting(t *testing.T, servers []process) {
	first := startWorker(t, servers[0], 60, 1) // waits for the end of the grace period
	first.begins()
	first.says("stopped")
	first.says("released")
	startWorker(t, servers[0], 0, endless).begins()
	startWorker(t, servers[1], 0, 1).says("failed")
}

// The block's own exception releases the lock, and arrives even if the lock is lost too.
func raiseInBlock(t *testing.T, servers []process) {
	first := startWorker(t, servers[0], 60, -1)
	first.begins()
	first.says("stopped")
	first.says("raised")
	second := startWorker(t, servers[0], 60, -endless)
	second.begins()
	check(t, servers[0].Kill())
	second.says("stopped")
	second.says("raised")
}
