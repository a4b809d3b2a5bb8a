//go:build long && linux

package main

import (
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/godistlock/distlock"
)

const (
	patience   = time.Minute
	sessionTTL = 5 * time.Second
)

// TestMain makes the test binary the command, if a link with the command's name has started it.
func TestMain(m *testing.M) {
	if filepath.Base(os.Args[0]) == "distlock" || os.Args[0] == supervisorName {
		main()
	}
	os.Exit(m.Run())
}

// A machine has a service, which is a cluster of one process, and a directory for commands.
type machine struct {
	*testing.T
	service *distlock.Cluster
	dir     string
	env     []string
}

func newMachine(t *testing.T) *machine { return newMachineWithMaxState(t, 0) }

func newMachineWithMaxState(t *testing.T, maxState int64) *machine {
	t.Parallel()
	const secret = "0123456789abcdef0123456789abcdef"
	service, err := distlock.Join(distlock.Config{
		Name: "shop", Bind: "127.0.0.1:0", Expect: 1, Secret: secret, SessionTTL: sessionTTL, MaxState: maxState, DataDir: t.TempDir(),
	})
	must(t, err)
	t.Cleanup(func() { service.Close() })
	must(t, service.WaitReady(t.Context()))
	self, err := os.Executable()
	must(t, err)
	m := &machine{T: t, service: service, dir: t.TempDir()}
	addr := service.Status().Addr
	must(t, os.Symlink(self, filepath.Join(m.dir, "distlock")))
	m.env = []string{ // that of the service
		"PATH=" + m.dir + ":" + os.Getenv("PATH"), "DISTLOCK_NAME=shop", "DISTLOCK_BIND=" + addr, "DISTLOCK_PEERS=" + addr,
		"DISTLOCK_SECRET=" + secret, "DISTLOCK_SESSION_TTL=" + sessionTTL.String(), "DISTLOCK_DATA_DIR=" + m.dir + "/data",
	}
	return m
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (m *machine) await(what string, done func() bool) {
	m.Helper()
	for began := time.Now(); !done(); time.Sleep(10 * time.Millisecond) {
		if time.Since(began) > patience {
			m.Fatalf("waited in vain for %s", what)
		}
	}
}

// A process has one log for both outputs.
type process struct {
	*exec.Cmd
	m   *machine
	log string
}

// command prepares a program like cron does: in a session without a terminal, and without input.
func (m *machine) command(program string, args ...string) *process {
	log, err := os.CreateTemp(m.dir, "log")
	must(m.T, err)
	m.Cleanup(func() { log.Close() })
	ctx, cancel := context.WithTimeout(m.Context(), 2*patience)
	m.Cleanup(cancel)
	p := &process{exec.CommandContext(ctx, program, args...), m, log.Name()}
	p.Dir = m.dir
	p.Env = m.env
	p.Stdout = log
	p.Stderr = log
	p.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	return p
}

func (p *process) start() *process {
	must(p.m.T, p.Start())
	p.m.Cleanup(func() { p.Wait() }) // the context has killed it by then
	return p
}

func (m *machine) run(args ...string) *process {
	return m.command(filepath.Join(m.dir, "distlock"), append([]string{"run"}, args...)...).start()
}

func (p *process) output() string {
	text, _ := os.ReadFile(p.log)
	return string(text)
}

func (p *process) says(text string) *process {
	p.m.Helper()
	defer func() {
		if p.m.Failed() {
			p.m.Logf("the output is:\n%s", p.output())
		}
	}()
	p.m.await(strconv.Quote(text), func() bool { return strings.Contains(p.output(), text) })
	return p
}

// ends checks the exit code, and that the output contains text. It must be empty if text is.
func (p *process) ends(code int, text string) {
	p.m.Helper()
	p.Wait()
	if out := p.output(); p.ProcessState.ExitCode() != code || !strings.Contains(out, text) || text == "" && out != "" {
		p.m.Errorf("%q: %v with the output %q; want %d and %q", p.Args[1:], p.ProcessState, out, code, text)
	}
}

func (m *machine) lock(opts ...distlock.LockOption) *distlock.Lock {
	m.Helper()
	l, err := m.service.Lock(m.Context(), "k", append(opts, distlock.Wait(patience))...)
	must(m.T, err)
	return l
}

func (m *machine) checkFree() {
	m.Helper()
	l, err := m.service.TryLock(m.Context(), "k")
	must(m.T, err)
	must(m.T, l.Unlock(m.Context()))
}

// pids reads the process IDs that a command has written into a file.
func (m *machine) pids(name string) (pids []int) {
	text, err := os.ReadFile(filepath.Join(m.dir, name))
	must(m.T, err)
	for word := range strings.FieldsSeq(string(text)) {
		pid, err := strconv.Atoi(word)
		must(m.T, err)
		pids = append(pids, pid)
	}
	return pids
}

func alive(pid int) bool {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	return err == nil && !strings.Contains(string(stat), ") Z ")
}

func TestLongRunPassesEverythingOn(t *testing.T) {
	m := newMachine(t)
	m.run("k", "--", "printf", "<%s>", "a b", "", "$(touch x); *", "-n", "--", "\xff\n").ends(0, "<a b><><$(touch x); *><-n><--><\xff\n>")
	m.checkFree()
	m.run("k", "true").ends(0, "")
	m.run("k", "sh", "-c", "exit 42").ends(42, "")
	m.run("k", "sh", "-c", "kill -KILL $$").ends(137, "")
	m.checkFree()
	m.command("sh", "-c", `echo in | distlock run k sh -c 'cat >&3' 3>&1`).start().ends(0, "in\n")
	m.command("sh", "-c", `test "$(distlock run k ls /proc/self/fd)" = "$(ls /proc/self/fd)"`).start().ends(0, "")
	m.command("sh", "-c", `trap '' HUP; distlock run k sh -c 'kill -HUP $$; echo survived'`).start().ends(0, "survived")
	m.run("k", "distlock", "run", "inner", "printenv", "DISTLOCK_KEY").ends(0, "inner\n")
	m.env = append(m.env, "DISTLOCK_ADVERTISE="+m.service.Status().Addr)
	m.run("k", "true").ends(0, "")
	if _, err := os.Stat(m.dir + "/data"); err == nil {
		t.Error("run has used the directory of the service")
	}
}

func TestLongRunReportsItsOwnFailures(t *testing.T) {
	m := newMachine(t)
	must(t, os.WriteFile(m.dir+"/script", []byte("echo through a shell\n"), 0o700))
	m.run("k", "./missing").ends(exitCannotRun, "missing")
	m.run("k", "./script").ends(exitCannotRun, "#!/bin/sh")
	m.checkFree()
	m.run(strings.Repeat("k", 2000), "true").ends(exitUsage, "2000 bytes")
	_, port, _ := net.SplitHostPort(m.service.Status().Addr)
	m.run("--port", port, "k", "true").ends(exitSettings, "in use")
	service := slices.Clip(m.env)
	m.env = append(service, "DISTLOCK_PEERS=")
	m.run("k", "true").ends(exitSettings, "DISTLOCK_PEERS")
	// Alone, the client must not become a cluster, whatever Expect says.
	m.env = append(service, "DISTLOCK_GROUP=other", "DISTLOCK_EXPECT=1", "DISTLOCK_JOIN_TIMEOUT=7s")
	m.run("-n", "k", "true").ends(exitSettings, "has the Group")
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer silent.Close()
	m.env = append(service, "DISTLOCK_PEERS="+silent.Addr().String(), "DISTLOCK_JOIN_TIMEOUT=1s")
	m.run("-n", "k", "true").ends(exitNoMajority, "DISTLOCK_PEERS is reachable; use --verbose to see each address; gave up after 1s, which DISTLOCK_JOIN_TIMEOUT")
}

func TestLongRunWaitsLikeFlock(t *testing.T) {
	m := newMachine(t)
	m.run("-w", ".001", "k", "echo", "free").ends(0, "free")
	l := m.lock(distlock.Shared())
	m.run("-n", "k", "echo", "ran").ends(1, "")
	m.run("-w", "0", "-E", "9", "k", "echo", "ran").ends(9, "")
	began := time.Now()
	if m.run("-w", "2", "k", "echo", "ran").ends(1, ""); time.Since(began) < 2*time.Second {
		t.Errorf("-w 2 gave up after %v", time.Since(began))
	}
	m.run("-sn", "k", "echo", "shared").ends(0, "shared")
	impatient := m.run("--verbose", "k", "touch", "never").says("waiting")
	impatient.Process.Signal(unix.SIGTERM)
	impatient.ends(143, "waiting")
	p := m.run("--verbose", "k", "sh", "-c", `echo "has $DISTLOCK_KEY $DISTLOCK_FENCE."; exec sleep 100`).says("waiting")
	must(t, l.Unlock(t.Context()))
	p.says("has k")
	holders, err := m.service.Holders(t.Context(), "k")
	must(t, err)
	p.Process.Signal(unix.SIGTERM)
	p.ends(143, fmt.Sprintf("has k %d.", holders[0].Fence))
	if _, err := os.Stat(m.dir + "/never"); err == nil {
		t.Error("the command ran after SIGTERM had ended the wait")
	}
}

func TestLongRunExcludes(t *testing.T) {
	m := newMachine(t)
	var all []*process
	for range 8 {
		all = append(all, m.run("k", "sh", "-ec", "mkdir inside; echo $DISTLOCK_FENCE >>fences; sleep 0.1; rmdir inside"))
	}
	for _, p := range all {
		p.ends(0, "")
	}
	if fences := m.pids("fences"); !slices.IsSorted(fences) || len(slices.Compact(fences)) != len(all) {
		t.Errorf("the fences are %v", fences)
	}
}

func TestLongRunForwardsSignals(t *testing.T) {
	m := newMachine(t)
	p := m.run("k", "sh", "-c", `for s in HUP INT QUIT USR1 USR2 WINCH; do trap "echo got SIG$s" $s; done
		trap 'sleep 6; echo cleaned; exit 3' TERM; echo ready; while :; do sleep 0.1 & wait; done`).says("ready")
	for _, s := range []syscall.Signal{unix.SIGHUP, unix.SIGINT, unix.SIGQUIT, unix.SIGUSR1, unix.SIGUSR2, unix.SIGWINCH} {
		p.Process.Signal(s)
		p.says("got " + unix.SignalName(s))
	}
	p.Process.Signal(unix.SIGTERM)
	if m.lock(); !strings.Contains(p.output(), "cleaned") { // the command outlasts one deadline
		t.Error("the lock ended before the command")
	}
	p.ends(3, "cleaned")
}

// stubborn survives SIGTERM. So do its child, and a daemon without a parent.
const stubborn = `echo $PPID >supervisor; echo $$ >pids
	trap '' TERM; sleep 100 & echo $! >>pids; (setsid sleep 100 & echo $! >>pids)
	trap 'echo terminated' TERM; echo ready; while :; do wait; done`

func TestLongRunStopsTheCommandBeforeTheNextHolder(t *testing.T) {
	force := func(m *machine) { must(m.T, m.service.ForceUnlock(m.Context(), "k")) }
	for name, c := range map[string]struct {
		fault func(*machine, *process)
		code  int
		text  string
	}{
		"forced":            {func(m *machine, _ *process) { force(m) }, exitLost, "terminated\ndistlock: the command was stopped"},
		"holder killed":     {func(_ *machine, p *process) { unix.Kill(-p.Process.Pid, unix.SIGKILL) }, -1, "terminated"},
		"holder paused":     {func(_ *machine, p *process) { p.Process.Signal(unix.SIGSTOP) }, exitLost, "terminated"},
		"supervisor killed": {func(m *machine, _ *process) { unix.Kill(m.pids("supervisor")[0], unix.SIGKILL) }, exitLost, "supervisor"},
		"supervisor paused": {func(m *machine, _ *process) { unix.Kill(m.pids("supervisor")[0], unix.SIGSTOP); force(m) }, exitLost, "forced"},
	} {
		t.Run(name, func(t *testing.T) {
			m := newMachine(t)
			p := m.run("k", "sh", "-c", stubborn).says("ready")
			c.fault(m, p)
			m.lock()
			if pids := m.pids("pids"); len(pids) != 3 || slices.ContainsFunc(pids, alive) {
				t.Errorf("one of %v runs beside the next holder", pids)
			}
			p.Process.Signal(unix.SIGCONT)
			p.ends(c.code, c.text)
		})
	}
}

func TestLongRunStopsTheCommandWithoutACluster(t *testing.T) {
	m := newMachine(t)
	p := m.run("k", "sh", "-c", stubborn).says("ready")
	m.service.Close()
	p.ends(exitLost, "terminated")
	if slices.ContainsFunc(m.pids("pids"), alive) {
		t.Error("the command still runs")
	}
}

func TestLongCommandDiesWithBothProcesses(t *testing.T) {
	m := newMachine(t)
	p := m.run("k", "sh", "-c", "echo $PPID $$ >pids; trap '' TERM HUP; echo ready; exec sleep 100").says("ready")
	pids := m.pids("pids")
	p.Process.Signal(unix.SIGSTOP)
	unix.Kill(pids[0], unix.SIGKILL)
	p.Process.Kill()
	m.await("the end of the command", func() bool { return !alive(pids[1]) })
}

func TestLongRunLeavesNothingBehind(t *testing.T) {
	m := newMachine(t)
	m.run("--kill-after", "30", "k", "sh", "-c", "(sleep 0.3; echo late) &").ends(0, "late")
	m.run("k", "sh", "-c", "trap '' TERM; sleep 100 & echo $! >pids; setsid sleep 100 & echo $! >>pids; exit 5").ends(5, "left processes behind")
	if slices.ContainsFunc(m.pids("pids"), alive) {
		t.Error("a process has outlived the lock")
	}
	m.checkFree()
}

// shell starts an interactive shell in a terminal. The returned function types into it.
func (m *machine) shell() (*process, func(string)) {
	master, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		m.Skipf("there are no pseudo-terminals: %v", err)
	}
	must(m.T, unix.IoctlSetPointerInt(int(master.Fd()), unix.TIOCSPTLCK, 0))
	number, err := unix.IoctlGetUint32(int(master.Fd()), unix.TIOCGPTN)
	must(m.T, err)
	tty, err := os.OpenFile(fmt.Sprint("/dev/pts/", number), os.O_RDWR|unix.O_NOCTTY, 0)
	must(m.T, err)
	defer tty.Close()
	p := m.command("bash", "--norc", "--noediting", "-i")
	var copying sync.WaitGroup
	log := p.Stdout
	copying.Go(func() { io.Copy(log, master) }) // ends with the last process of the terminal
	m.Cleanup(func() { copying.Wait(); master.Close() })
	p.Stdin = tty
	p.Stdout = tty
	p.Stderr = tty
	p.SysProcAttr.Setctty = true
	p.Env = append(p.Env, "HISTFILE=", "PS1=[$?]")
	return p.start().says("[0]"), func(keys string) { master.WriteString(keys) }
}

func TestLongRunInATerminal(t *testing.T) {
	// The terminal echoes what is typed, so each expected text is built from parts.
	const ask = `sh -c 'echo asks:$DISTLOCK_KEY; read a; echo got:$a; read a; echo got:$a'`
	for name, dialog := range map[string][]string{ // in turn the keys, and the text that follows
		"input":                         {"distlock run k " + ask + "; echo code:$?\n", "asks:k", "a\nb\n", "got:b\r\ncode:0"},
		"Ctrl-Z":                        {"distlock run k " + ask + "; echo code:$?\n", "asks:k", "\x1a", "^Z", "a\nb\n", "got:b\r\ncode:0"},
		"Ctrl-C":                        {"for i in 1 2; do distlock run k " + ask + "; done\n", "asks:k", "\x03", "[130]"},
		"script":                        {"sh script\n", "asks:k", "a\nb\n", "got:b", "c\n", "script:c"},
		"Ctrl-C in a script that reads": {"bash script\n", "asks:k", "a\n", "got:a", "\x03", "[130]"},
		"Ctrl-C in a script": {
			`bash -c 'distlock run k sh -c "echo runs:\$DISTLOCK_KEY; exec sleep 100"; exit 7'` + "\n", "runs:k", "\x03", "[130]",
		},
		"pipeline": {
			`distlock run k sh -c 'echo x; until test -e end; do sleep 0.1; done' | ` +
				`{ read x; echo asks:$x; read a </dev/tty; touch end; }; echo code:$?` + "\n", "asks:x", "a\n", "code:0",
		},
		"background": {"distlock run k " + ask + " &\n", "asks:k", "fg; echo code:$?\na\nb\n", "got:b\r\ncode:0"},
	} {
		t.Run(name, func(t *testing.T) {
			m := newMachine(t)
			must(t, os.WriteFile(m.dir+"/script", []byte("distlock run k "+ask+"\nread a\necho script:$a\n"), 0o600))
			shell, press := m.shell()
			for pair := range slices.Chunk(dialog, 2) {
				press(pair[0])
				shell.says(pair[1])
			}
			m.checkFree()
		})
	}
}
