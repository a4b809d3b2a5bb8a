package kubewitness

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"net"
	"os"
	"strings"

	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/godistlock/distlock"
)

const (
	defaultGroup = "distlock" // that of Config.Group
	defaultPort  = "7950"
	maxZone      = 64 // the bytes of the longest Config.Zone
)

// Configure fills the fields of cfg that are empty with the recommended setup for this pod:
//
//	Witness   the Lease with the name of the Group, as from InCluster
//	Platform  the API server, which knows whether a pod or its container has ended
//	Bind      :7950
//	Peers     the headless Service GROUP-locks, with the port of Bind; not if Discover is set
//	Zone      the name of the node, from Kubernetes 1.30 on
//
// Set Group first. To do without one of these fields, clear it afterwards. The Platform needs the
// Lease, so clear it if your Witness has another store.
//
// Outside Kubernetes, Configure changes nothing, so the same main runs on a laptop. In a pod it
// never falls back silently, because each pod would then be a cluster of its own: it returns an
// error, and leaves cfg unchanged. It calls no server, so the cluster logs a missing right later.
//
// The Platform takes a pod that does not exist for ended. So never delete a pod by force, or its
// Node, while the pod may be running and is unreachable.
func Configure(cfg *distlock.Config) error {
	return configure(cfg, os.Getenv(hostVariable), os.Getenv(portVariable), accountDir)
}

func configure(cfg *distlock.Config, host, port, dir string) error {
	_, dirErr := os.Stat(dir)
	if inPod := host != "" || port != "" || dirErr == nil; !inPod {
		return nil
	}
	a, err := openAccount(host, port, dir)
	if err != nil {
		return err
	}
	group := cmp.Or(cfg.Group, defaultGroup)
	hasPeers := strings.Trim(strings.Join(cfg.Peers, ""), ", \t\r\n") != ""
	if !hasPeers && cfg.Discover == nil {
		service := group + "-locks"
		if len(validation.IsDNS1123Label(service)) > 0 {
			return fmt.Errorf("kubewitness: no Service can have the name %q; set Config.Peers to your headless Service", service)
		}
		cfg.Peers = []string{net.JoinHostPort(service+"."+a.namespace+".svc", peerPort(cfg.Bind))}
	}
	if cfg.Witness == nil {
		cfg.Witness = New(a.leases())
	}
	if cfg.Platform == nil {
		cfg.Platform = newPlatform(a, group)
	}
	cfg.Bind = cmp.Or(cfg.Bind, ":"+defaultPort)
	cfg.Zone = cmp.Or(cfg.Zone, zoneOf(a.claims.Node.Name))
	return nil
}

// peerPort returns the port of the other pods. Start reports a bind that is invalid.
func peerPort(bind string) string {
	_, port, _ := net.SplitHostPort(bind)
	if port == "" || port == "0" {
		return defaultPort
	}
	return port
}

// zoneOf returns a Zone that only this node has. A node's name may be too long for a Zone.
func zoneOf(node string) string {
	if len(node) <= maxZone {
		return node
	}
	suffix := fmt.Sprintf("-%.8x", sha256.Sum256([]byte(node)))
	return node[:maxZone-len(suffix)] + suffix
}
