//go:build long && linux

package process

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
)

// outsideEnv names the original network namespace, which the tests must not change.
const outsideEnv = "DISTLOCK_TEST_OUTSIDE"

// noNamespaces is the reason why the tests cannot make network namespaces, or nil.
var noNamespaces error

func init() { run = runIsolated }

// runIsolated runs the tests in a new network namespace if it can make one. The tests then do not
// touch the machine's network. They leave nothing behind, because a namespace ends with its last
// process.
func runIsolated(m *testing.M) int {
	ours, err := os.Readlink("/proc/self/ns/net")
	if outside := os.Getenv(outsideEnv); err == nil && outside != "" && outside != ours {
		if err := program("ip", "link", "set", "lo", "up"); err != nil {
			return refuse(err)
		}
		return m.Run()
	}
	runtime.LockOSThread() // Pdeathsig fires when the parent thread exits
	if noNamespaces = errors.Join(err, tryNamespace()); noNamespaces != nil {
		return m.Run()
	}
	exe, err := os.Executable()
	if err != nil {
		return refuse(err)
	}
	cmd := isolated(exe, os.Args[1:]...)
	cmd.Env = append(os.Environ(), outsideEnv+"="+ours)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	if err := cmd.Run(); cmd.ProcessState == nil {
		return refuse(err)
	}
	return cmd.ProcessState.ExitCode()
}

// tryNamespace tries each program and each kind of device that a network needs.
func tryNamespace() error {
	out, err := isolated("sh", "-ec", `exec >/dev/null
		ip link add name distlock type bridge
		ip link add name a type veth peer name b
		nsenter --net=/proc/self/ns/net true
		`+filter.begin+"\n"+filter.end).CombinedOutput()
	if err != nil {
		return fmt.Errorf("%w %s", err, bytes.TrimSpace(out))
	}
	return nil
}

// isolated returns a command that runs in a new network namespace, and in a new user namespace
// unless the caller is root.
func isolated(name string, args ...string) *exec.Cmd {
	cmd := exec.Command(name, args...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET, Pdeathsig: syscall.SIGKILL}
	if os.Geteuid() != 0 {
		cmd.SysProcAttr.Cloneflags |= syscall.CLONE_NEWUSER
		cmd.SysProcAttr.UidMappings = []syscall.SysProcIDMap{{HostID: os.Geteuid(), Size: 1}}
		cmd.SysProcAttr.GidMappings = []syscall.SysProcIDMap{{HostID: os.Getegid(), Size: 1}}
	}
	return cmd
}

func refuse(err error) int {
	fmt.Fprintln(os.Stderr, "cannot start the tests in their network namespace:", err)
	return 1
}

// program runs a program to its end.
func program(name string, args ...string) error {
	if out, err := exec.Command(name, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s %s: %w\n%s", name, strings.Join(args, " "), err, out)
	}
	return nil
}

const (
	serviceName = "locks.distlock.test"
	lockPort    = 7950
	webPort     = 8080
	dnsPort     = 53
)

// network is a bridge with a name server in the tests' namespace. Every process on it is a pod with
// its own network namespace and address. Both are new after a restart.
type network struct {
	t       *testing.T
	number  uint32
	bridge  string
	onlyTCP bool // drop all UDP packets except DNS
	inPlace bool // a member that restarts keeps its address

	mu    sync.Mutex // guards the fields below
	pods  []*pod
	stale time.Duration // how long DNS still returns the address of a pod that is gone
}

// pod is the network's view of one instance of a member.
type pod struct {
	instance *instance
	pid      int
	host     string // the bridge's end of the veth pair
	ip       netip.Addr
}

var networks atomic.Uint32

func newNetwork(t *testing.T) *network {
	t.Helper()
	number := networks.Add(1)
	n := &network{t: t, number: number, bridge: fmt.Sprintf("distlock%d", number), stale: time.Second}
	for _, args := range []string{
		// Without a fixed address a bridge takes that of a port, and loses it when the pod ends.
		"link add name %s address 02:00:00:00:00:01 type bridge", "addr add " + n.gateway() + "/16 dev %s", "link set dev %s up",
	} {
		if err := program("ip", strings.Fields(fmt.Sprintf(args, n.bridge))...); err != nil {
			t.Fatal(err)
		}
	}
	t.Cleanup(func() {
		if err := program("ip", "link", "del", n.bridge); err != nil {
			t.Error(err)
		}
	})
	serveNames(t, n.nameServer(), serviceName, n.published)
	return n
}

func (n *network) gateway() string    { return fmt.Sprintf("10.%d.0.1", n.number) }
func (n *network) nameServer() string { return fmt.Sprintf("%s:%d", n.gateway(), dnsPort) }

// published returns the addresses of the service name: all pods, ready or not.
func (n *network) published() (addrs []netip.Addr) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, p := range n.pods {
		if p.instance.aliveWithin(n.stale) {
			addrs = append(addrs, p.ip)
		}
	}
	return addrs
}

// keepNamesFor makes DNS return the address of each pod for d after its end.
func (n *network) keepNamesFor(d time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.stale = d
}

// start gives m's next process a pod.
func (n *network) start(m *member, cmd *exec.Cmd) error {
	cmd.SysProcAttr.Cloneflags |= syscall.CLONE_NEWNET
	if err := cmd.Start(); err != nil {
		return err
	}
	n.mu.Lock()
	number := len(n.pods) + 1
	p := &pod{
		instance: m.instance, pid: cmd.Process.Pid, host: fmt.Sprintf("pod%d.%d", n.number, number),
		ip: netip.AddrFrom4([4]byte{10, byte(n.number), byte(1 + number/200), byte(1 + number%200)}),
	}
	if before, err := netip.ParseAddrPort(m.addr); n.inPlace && err == nil && !before.Addr().IsLoopback() {
		p.ip = before.Addr()
	}
	var earlier *pod // at the same address
	for _, o := range n.pods {
		if o.ip == p.ip {
			earlier = o
		}
	}
	n.pods = append(n.pods, p)
	n.mu.Unlock()
	m.addr, m.web = fmt.Sprintf("%s:%d", p.ip, lockPort), fmt.Sprintf("%s:%d", p.ip, webPort)
	if earlier != nil { // the kernel keeps the namespace of a dead process for a while
		_ = program("ip", "link", "del", earlier.host) // fails if it is gone already
	}
	// Deriving the MAC address from the IP address keeps the peers' ARP caches valid.
	mac := net.HardwareAddr(append([]byte{2, 0}, p.ip.AsSlice()...))
	for _, args := range []string{
		fmt.Sprintf("link add name %s type veth peer name eth0 address %s netns %d", p.host, mac, p.pid),
		fmt.Sprintf("link set dev %s master %s up", p.host, n.bridge),
	} {
		if err := program("ip", strings.Fields(args)...); err != nil {
			return err
		}
	}
	script := fmt.Sprintf("ip link set lo up && ip addr add %s/16 dev eth0 && ip link set eth0 up && ip route add default via %s\n%s\n",
		p.ip, n.gateway(), filter.begin)
	if n.onlyTCP {
		script += filter.drop(p, netip.Addr{}, true)
	}
	return p.inside(script)
}

// inside runs a script in the pod's network namespace.
func (p *pod) inside(script string) error {
	cmd := exec.Command("nsenter", fmt.Sprintf("--net=/proc/%d/ns/net", p.pid), "sh", "-e")
	cmd.Stdin = strings.NewReader(script)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("in the pod of %s: %w\n%s\n%s", p.instance.id, err, script, out)
	}
	return nil
}

func (n *network) config(_ *member, cfg *config) {
	cfg.Bind, cfg.Web = fmt.Sprintf("0.0.0.0:%d", lockPort), fmt.Sprintf("0.0.0.0:%d", webPort)
	cfg.Peers, cfg.Names = []string{fmt.Sprintf("%s:%d", serviceName, lockPort)}, n.nameServer()
	// A secret enables TLS, as in the example manifests.
	cfg.Secret = "network namespaces and 32 characters"
}

// pod returns m's current pod.
func (n *network) pod(m *member) *pod {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.pods[slices.IndexFunc(n.pods, func(p *pod) bool { return p.instance == m.instance })]
}

// packetFilter holds the scripts for one firewall program. The receiver drops the packets, so the
// sender gets no error.
type packetFilter struct {
	begin string
	// drop returns a rule. A zero from matches every source except the name server.
	drop func(p *pod, from netip.Addr, udp bool) string
	end  string
}

var nftFilter = packetFilter{
	begin: "nft 'add table inet cuts; add chain inet cuts in { type filter hook input priority 0; }'",
	drop: func(p *pod, from netip.Addr, udp bool) string {
		return "nft add rule inet cuts in ip saddr " + rule(from, udp, "!= "+gatewayOf(p), "meta l4proto udp") + " drop"
	},
	end: "nft flush chain inet cuts in",
}

var iptablesFilter = packetFilter{
	drop: func(p *pod, from netip.Addr, udp bool) string {
		where := "-s " + rule(from, udp, gatewayOf(p), "-p udp")
		if !from.IsValid() {
			where = "! " + where
		}
		return "iptables -w -A INPUT " + where + " -j DROP"
	},
	end: "iptables -w -F INPUT",
}

func rule(from netip.Addr, udp bool, anybody, onlyUDP string) string {
	who := anybody
	if from.IsValid() {
		who = from.String()
	}
	if udp {
		who += " " + onlyUDP
	}
	return who
}

func gatewayOf(p *pod) string { return fmt.Sprintf("10.%d.0.1", p.ip.As4()[1]) }

// filter is the packet filter that this machine has.
var filter = func() packetFilter {
	if _, err := exec.LookPath("nft"); err == nil {
		return nftFilter
	}
	return iptablesFilter
}()

// block is one direction in which packets are dropped.
type block struct {
	from, to *member // a nil from means all other members
	udp      bool    // drop only UDP packets
}

// block drops packets from now on.
func (n *network) block(blocks ...block) {
	n.t.Helper()
	scripts := make(map[*member]*bytes.Buffer)
	for _, c := range blocks {
		var from netip.Addr
		if c.from != nil {
			from = n.pod(c.from).ip
		}
		if scripts[c.to] == nil {
			scripts[c.to] = new(bytes.Buffer)
		}
		fmt.Fprintln(scripts[c.to], filter.drop(n.pod(c.to), from, c.udp))
	}
	n.each(slices.Collect(maps.Keys(scripts)), func(m *member) string { return scripts[m].String() })
}

// each runs a script in each member's pod, concurrently.
func (n *network) each(members []*member, script func(*member) string) {
	n.t.Helper()
	errs := make([]error, len(members))
	var runs sync.WaitGroup
	for i, m := range members {
		runs.Go(func() { errs[i] = n.pod(m).inside(script(m)) })
	}
	runs.Wait()
	if err := errors.Join(errs...); err != nil {
		n.t.Fatal(err)
	}
}

// heal removes all blocks of packets to members.
func (n *network) heal(members ...*member) {
	n.t.Helper()
	n.each(members, func(*member) string { return filter.end })
}

// unplug disconnects m's pod permanently. Its peers do not even see its connections close.
func (n *network) unplug(m *member) {
	n.t.Helper()
	if err := program("ip", "link", "set", "dev", n.pod(m).host, "down"); err != nil {
		n.t.Fatal(err)
	}
}

// apart returns the blocks that separate some from others in both directions.
func apart(some, others []*member) (blocks []block) {
	for _, a := range some {
		for _, b := range others {
			blocks = append(blocks, block{from: a, to: b}, block{from: b, to: a})
		}
	}
	return blocks
}
