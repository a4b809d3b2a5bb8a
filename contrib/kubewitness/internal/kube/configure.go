package kube

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"net"
	"net/netip"
	"strings"

	"github.com/godistlock/distlock"
)

const (
	defaultGroup = "distlock" // the default for Config.Group
	defaultPort  = "7950"
	maxZone      = 64 // maximum length of Config.Zone, in bytes
	maxService   = 63 // maximum length of a Service name, in bytes
)

// Configure implements incluster.Configure for the given environment.
func Configure(cfg *distlock.Config, e Environment) error {
	meantAlone := cfg.Expect == 1 && isLoopback(cfg.Bind)
	if meantAlone || !e.isPod() {
		return nil
	}
	if err := configurePod(cfg, e); err != nil {
		return fmt.Errorf("%w; to run a single test process, set Bind to 127.0.0.1:0 and Expect to 1 (DISTLOCK_BIND, DISTLOCK_EXPECT), "+
			"but never for replicas, which would all grant the same locks", err)
	}
	return nil
}

// isLoopback reports whether bind is a loopback address. It doesn't resolve host names.
func isLoopback(bind string) bool {
	host, _, _ := net.SplitHostPort(strings.TrimSpace(bind))
	if network, err := netip.ParsePrefix(host); err == nil {
		return network.Masked().Addr().IsLoopback()
	}
	return strings.EqualFold(host, "localhost") || net.ParseIP(host).IsLoopback()
}

// configurePod fills in the unset fields of cfg. On error, cfg is unchanged.
func configurePod(cfg *distlock.Config, e Environment) error {
	a, err := OpenAccount(e)
	if err != nil {
		return err
	}
	group := cmp.Or(cfg.Group, defaultGroup)
	hasPeers := strings.Trim(strings.Join(cfg.Peers, ""), ", \t\r\n") != ""
	if !hasPeers && cfg.Discover == nil {
		service := group + "-locks"
		if len(service) > maxService || !isLabel(service) {
			return fmt.Errorf("kubewitness: %q is not a valid Service name; set Config.Peers to your headless Service", service)
		}
		cfg.Peers = []string{net.JoinHostPort(service+"."+a.Namespace+".svc", peerPort(cfg.Bind))}
	}
	if cfg.Witness == nil {
		cfg.Witness = NewWitness(client{a})
	}
	if cfg.Platform == nil {
		cfg.Platform = newPlatform(a, group)
	}
	cfg.Bind = cmp.Or(cfg.Bind, ":"+defaultPort)
	cfg.Zone = cmp.Or(cfg.Zone, zoneOf(a.claims.Node.Name))
	return nil
}

// peerPort returns the port that the other pods listen on. It falls back to the default if bind is
// invalid, and leaves it to Start to report the error.
func peerPort(bind string) string {
	_, port, _ := net.SplitHostPort(bind)
	if port == "" || port == "0" {
		return defaultPort
	}
	return port
}

// zoneOf returns a Zone that is unique to the node. Names too long for a Zone are truncated and
// given a hash suffix.
func zoneOf(node string) string {
	if len(node) <= maxZone {
		return node
	}
	suffix := fmt.Sprintf("-%.8x", sha256.Sum256([]byte(node)))
	return node[:maxZone-len(suffix)] + suffix
}
