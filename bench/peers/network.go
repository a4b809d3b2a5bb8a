//go:build linux

package main

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

const (
	clientHost   = maxServers // the host of the load process
	hostCount    = maxServers + 1
	ipHeaderSize = 20
)

func hostIP(host int) netip.Addr { return netip.AddrFrom4([4]byte{10, 0, 0, byte(host + 1)}) }

// network is a set of hosts whose only link is the delay line. Each host is a network namespace.
// The namespaces have no names, so they vanish with their processes, even after SIGKILL.
type network struct {
	namespaces []namespace // the hosts, then that of the delay line
	threads    sync.WaitGroup
	line       *exec.Cmd
	delays     io.WriteCloser // the input of line
}

// namespace passes functions to a thread that has a network namespace of its own. The sockets and
// processes that they create belong to that namespace.
type namespace chan func()

func (ns namespace) run(f func() error) error {
	result := make(chan error)
	ns <- func() { result <- f() }
	return <-result
}

// open creates the hosts. Call close even if it fails.
func (n *network) open(roundTrip time.Duration) error {
	var devices []*os.File
	for host := range hostCount {
		err := n.addNamespace(func() error {
			device, err := createDevice()
			devices = append(devices, device)
			return err
		})
		if err != nil {
			return err
		}
		defer devices[host].Close() // the delay line has a copy
		if err := n.namespaces[host].run(func() error { return configureHost(host) }); err != nil {
			return err
		}
	}
	if err := n.addNamespace(func() error { return n.startLine(devices) }); err != nil {
		return err
	}
	return n.setRoundTrip(roundTrip)
}

// addNamespace creates a namespace, and calls setUp in it.
func (n *network) addNamespace(setUp func() error) error {
	ns := make(namespace)
	n.namespaces = append(n.namespaces, ns)
	n.threads.Go(func() {
		runtime.LockOSThread() // for good, so that no other goroutine runs in the namespace
		for f := range ns {
			f()
		}
	})
	return ns.run(func() error {
		if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
			return fmt.Errorf("create a network namespace: %w: run as root, or with -part loopback", err)
		}
		return setUp()
	})
}

func createDevice() (*os.File, error) {
	request, err := unix.NewIfreq("tun0")
	if err != nil {
		return nil, err
	}
	request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("open /dev/net/tun: %w", err)
	}
	if err := unix.IoctlIfreq(fd, unix.TUNSETIFF, request); err != nil {
		unix.Close(fd)
		return nil, fmt.Errorf("create a TUN device: %w", err)
	}
	return os.NewFile(uintptr(fd), request.Name()), nil
}

func configureHost(host int) error {
	return runIP(fmt.Sprintf(
		"link set lo up\naddress add %s/24 dev tun0\nlink set tun0 txqueuelen 10000 up\n", hostIP(host)))
}

// disconnect makes a host drop all packets, in and out. Without an address it has no route, so it
// cannot even send a reset. The device stays up, because the delay line keeps writing to it.
func (n *network) disconnect(host int) error {
	return n.namespaces[host].run(func() error { return runIP("address flush dev tun0\n") })
}

// runIP runs commands of ip in the namespace of the calling thread.
func runIP(commands string) error {
	ip := exec.Command("ip", "-batch", "-")
	ip.Stdin = strings.NewReader(commands)
	if out, err := ip.CombinedOutput(); err != nil {
		return fmt.Errorf("configure a host with ip, of iproute2: %w: %s", err, out)
	}
	return nil
}

// startLine starts the delay line. It inherits a real-time priority from the calling thread,
// because a real network does not wait for the processors of its hosts.
func (n *network) startLine(devices []*os.File) (err error) {
	if err := unix.SchedSetAttr(0, &unix.SchedAttr{Policy: unix.SCHED_FIFO, Priority: 1}, 0); err != nil {
		fmt.Fprintln(os.Stderr, "the delay line has no real-time priority, so load prolongs the round trips:", err)
	}
	n.line = exec.Command(os.Args[0], "delay-line")
	n.line.Env = append(n.line.Environ(), "GOMAXPROCS=1")
	n.line.ExtraFiles = devices
	n.line.Stderr = os.Stderr
	if n.delays, err = n.line.StdinPipe(); err != nil {
		return err
	}
	err = n.line.Start()
	return errors.Join(err, unix.SchedSetAttr(0, &unix.SchedAttr{Policy: unix.SCHED_NORMAL}, 0))
}

// setRoundTrip changes the delay between any two hosts. No packet is lost or overtaken.
func (n *network) setRoundTrip(d time.Duration) error {
	return binary.Write(n.delays, binary.NativeEndian, int64(d/2))
}

// addresses have different ports, because a member's default name is its host name and its port,
// and the namespaces share the host name.
func (n *network) addresses() ([]string, error) {
	var addrs []string
	for i := range 2 * maxServers {
		addrs = append(addrs, fmt.Sprintf("%s:%d", hostIP(i%maxServers), 5000+i))
	}
	return addrs, nil
}

func (n *network) start(host int, cmd *exec.Cmd) error {
	cmd.Env = append(cmd.Environ(), "NO_PROXY=*") // etcd would dial the proxy of the environment
	return n.namespaces[host].run(cmd.Start)
}

func (n *network) close() {
	if n.delays != nil {
		n.delays.Close()
		_ = n.line.Wait() // the line prints its own errors
	}
	for _, ns := range n.namespaces {
		close(ns)
	}
	n.threads.Wait()
}
