// Package incluster configures a cluster for Kubernetes. It talks to the API server using the
// standard library, which keeps client-go out of your binary.
//
//	cfg := distlock.Config{Group: "shop", Secret: secret}
//	err := incluster.Configure(&cfg)
//	…
//	cluster, err := distlock.Join(cfg) // or Start, to answer probes while joining
//
// See [github.com/godistlock/distlock/contrib/kubewitness] for the Lease and the required RBAC
// rules. Both packages write the same Lease, so you can switch between them in a rolling update.
//
// # Reaching the API server and other pods
//
// If the cluster doesn't form, check these settings:
//
//   - An egress policy must allow the API server. Cilium needs a toEntities rule, which
//     examples/kubernetes/networkpolicy.yaml shows.
//   - If HTTPS_PROXY is set, NO_PROXY must cover KUBERNETES_SERVICE_HOST.
//   - Pods with hostNetwork need the dnsPolicy ClusterFirstWithHostNet, and one node per pod, even
//     during a rollout.
//
// # Moving to another Kubernetes cluster
//
// Stop all old pods before you start any new ones, and don't copy the Lease. Detached locks and job
// state are lost. Fencing tokens continue from the clock, so after a recent takeover they can fall
// unless you wait 3m10s in between.
package incluster

import (
	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/contrib/kubewitness/internal/kube"
)

// Configure fills in the unset fields of cfg with the recommended settings for this pod:
//
//	Witness   the Lease named after the Group
//	Platform  the API server, which knows whether a pod or its container has terminated
//	Bind      :7950
//	Peers     the headless Service GROUP-locks, on the Bind port, unless Discover is set
//	Zone      the node name (Kubernetes 1.30 and later)
//
// Unless you set Zone, voters are spread first by the topology.kubernetes.io/zone pod label, which
// the Platform reads. Kubernetes 1.35 and later set this label automatically.
//
// Set Group before calling Configure. Join and Start reject a Witness without one.
//
// To opt out of a field, clear it afterwards. Platform depends on the Lease, so clear it if your
// Witness uses a different store.
//
// Outside Kubernetes, Configure is a no-op, so the same program runs on a laptop. If it fails in a
// pod, it returns an error and leaves cfg unchanged, since a silent fallback would make each pod
// its own cluster. It makes no API calls, so missing RBAC permissions show up later in the log.
//
// Configure is also a no-op if Bind is a loopback address and Expect is 1. This is meant for a
// single test process in a pod, such as a CI job. Replicas configured this way would all grant the
// same locks.
//
// The Platform considers a process terminated if its pod does not exist or is in phase Failed or
// Succeeded, or if its container has exited since the process started. A rare kubelet bug can run
// two copies of a container at once, and the exit of one then makes the other look terminated.
//
// Power off a machine before you force-delete its pods, delete its Node or mark it out of service.
// This applies to controllers too. Otherwise a pod that looks terminated may still be granting
// locks. The only alternative is to wait until the machine has been partitioned from the API server
// for three minutes, or for WitnessTimeout if that is longer. See [distlock.Platform] for what to
// check, and for what a wrong answer costs.
func Configure(cfg *distlock.Config) error { return kube.Configure(cfg, kube.OwnEnvironment()) }
