// Package kubewitness configures a cluster for Kubernetes. It uses a Lease as the
// [distlock.Witness], so a Deployment of any size recovers automatically no matter how many pods it
// loses. It uses the API server as the [distlock.Platform], so recovery doesn't wait for pods that
// are known to have terminated.
//
//	cfg := distlock.Config{Group: "shop", Secret: secret}
//	err := kubewitness.Configure(&cfg)
//	…
//	cluster, err := distlock.Join(cfg) // or Start, to answer probes while joining
//
// This package pulls in client-go, a large dependency. Unless you need [New], use the equivalent
// Configure in [github.com/godistlock/distlock/contrib/kubewitness/incluster], which avoids it.
//
// The Lease is named after the Group, so each application in a namespace needs its own Group. All
// of an application's pods must share the namespace, and one headless Service, which lets a pod
// detect that it has the wrong Lease. The first process creates the Lease; don't add it to your
// manifests, and don't delete, edit or restore it while any process is running. The ServiceAccount
// needs these RBAC rules:
//
//	rules:
//	- apiGroups: [coordination.k8s.io]
//	  resources: [leases]
//	  verbs: [create]
//	- apiGroups: [coordination.k8s.io]
//	  resources: [leases]
//	  resourceNames: [shop]
//	  verbs: [get, patch]
//	- apiGroups: [coordination.k8s.io]
//	  resources: [leases]
//	  resourceNames: [shop.locks-1, shop.locks-2] # and so on; locks.yaml has the full list
//	  verbs: [get, patch]
//	- apiGroups: [""]
//	  resources: [pods]
//	  verbs: [get] # only for the Platform
//
// The numbered Leases are pages. Each stores about 100 detached locks of over 30 seconds or
// cooldowns of over 20, and is created on first use. Number them from 1 without a gap. Once they
// are full, further such locks fail with [distlock.ErrLimit]. Without any, a cluster can hold only
// about 15 such locks, and each process logs a warning at startup.
//
// A Group that is not a valid object name, such as "My Shop", becomes "group-my-shop-" followed by
// its hex SHA-256. If it is longer than 53 bytes, its pages are named after a hash instead. Errors
// include the Lease name. The record is stored in the distlock/record annotation. Every write also
// sets the label velero.io/exclude-from-backup=true, because a restored record is stale and a copy
// in another namespace points to the original processes. If you use other backup tools, exclude the
// Leases there too. Other annotations and labels are preserved. This package does not log.
//
// See [On Kubernetes] for setup instructions, an example program and manifests.
//
// [On Kubernetes]: https://github.com/godistlock/distlock/blob/main/docs/kubernetes.md
package kubewitness

import (
	"errors"
	"fmt"

	typed "k8s.io/client-go/kubernetes/typed/coordination/v1"
	"k8s.io/client-go/rest"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/contrib/kubewitness/incluster"
	"github.com/godistlock/distlock/contrib/kubewitness/internal/kube"
)

// Configure calls [incluster.Configure], which fills in the unset fields of cfg with the
// recommended settings for this pod and is a no-op outside Kubernetes. Import that package instead
// to keep client-go out of your binary.
func Configure(cfg *distlock.Config) error { return incluster.Configure(cfg) }

// New returns a witness backed by leases, typically clientset.CoordinationV1().Leases(namespace).
// In a pod, prefer [Configure].
//
// Give the witness a dedicated client. Each client has a single rate limiter (5 QPS by default),
// and if your application exhausts it, the witness is throttled too and the cluster stalls. If you
// use detached locks of over 30 seconds or cooldowns of over 20, turn the limiter off with a QPS of
// -1, because each of them is a write.
//
// This witness can't read the API server's clock, so the time during which no process runs doesn't
// count towards a lock's expiry.
func New(leases typed.LeaseInterface) distlock.Witness { return kube.NewWitness(clientGo{leases}) }

// InCluster returns a witness that uses the pod's ServiceAccount and namespace. It makes no API
// calls, but fails outside a pod or if no ServiceAccount token is mounted. The witness rereads the
// token and CA on every call, so it picks up rotations.
//
// [incluster.Configure] sets this witness along with the other recommended settings. Its Platform
// makes recovery faster, but a forced deletion then counts as proof that a pod has stopped. You can
// switch to it in a rolling update, without losing locks:
//
//  1. Apply examples/kubernetes/locks.yaml with your own Group, ServiceAccount and Service
//     selector. This adds get on pods to the Role.
//  2. Roll out a build that calls Configure. Remove WitnessTimeout from your code and environment,
//     so that the leader picks the timeout. Other settings can stay.
func InCluster() (distlock.Witness, error) { return inCluster(kube.OwnEnvironment()) }

// inCluster returns a witness that uses client-go, because callers may check for its errors. We
// avoid rest.InClusterConfig, which only logs a missing certificate or token.
func inCluster(e kube.Environment) (distlock.Witness, error) {
	a, err := kube.OpenAccount(e)
	if errors.Is(err, kube.ErrNoServer) {
		return nil, fmt.Errorf("kubewitness: %w", rest.ErrNotInCluster)
	} else if err != nil {
		return nil, err
	}
	client, err := typed.NewForConfig(&rest.Config{
		Host:      a.URL,
		Transport: a.Transport,
		UserAgent: kube.UserAgent,
		QPS:       -1, // no rate limiter, because distlock already paces its calls
	})
	if err != nil {
		return nil, fmt.Errorf("kubewitness: %w", err)
	}
	return New(client.Leases(a.Namespace)), nil
}
