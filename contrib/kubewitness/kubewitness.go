// Package kubewitness sets a cluster up for Kubernetes. A Lease is its [distlock.Witness], so a
// Deployment of any size recovers by itself from any loss of pods. The API server is its
// [distlock.Platform], so a recovery need not wait for pods that are known to have ended.
//
//	cfg := distlock.Config{Group: "shop", Secret: secret}
//	err := kubewitness.Configure(&cfg)
//	…
//	cluster, err := distlock.Start(cfg)
//
// This package imports client-go, which is large. Unless you need [New], call Configure of
// [github.com/godistlock/distlock/contrib/kubewitness/incluster], which does the same without it.
//
// The Lease has the name of the Group, so each application in a namespace needs a Group of its own.
// The first process creates the Lease. Do not put it into your manifests, and do not delete it
// while a process runs. The service account needs these rules:
//
//	rules:
//	- apiGroups: [coordination.k8s.io]
//	  resources: [leases]
//	  verbs: [create]
//	- apiGroups: [coordination.k8s.io]
//	  resources: [leases]
//	  resourceNames: [shop]
//	  verbs: [get, patch]
//	- apiGroups: [""]
//	  resources: [pods]
//	  verbs: [get] # only for the Platform
//
// A Group that is no valid object name, such as "My Shop", gets the name "group-my-shop-" and its
// SHA-256 in hex. Each error has the name. The record is in the annotation distlock/record. Each
// write also sets the label velero.io/exclude-from-backup=true, because a restored record is old,
// and a copy in another namespace names the processes of the original. Exclude the Lease from other
// kinds of backup yourself. Other annotations and labels stay as they are. The package logs
// nothing.
//
// [On Kubernetes] has the steps of the setup, the program to copy and the manifests.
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

// Configure is [incluster.Configure]: it fills the fields of cfg that are empty with the
// recommended setup for this pod, and changes nothing outside Kubernetes. A program that imports
// only that package does not contain client-go.
func Configure(cfg *distlock.Config) error { return incluster.Configure(cfg) }

// New returns a witness that keeps its records in leases, such as
// clientset.CoordinationV1().Leases(namespace). In a pod, prefer [Configure].
//
// Give the witness a client of its own. A client has one rate limiter, by default for 5 calls a
// second. If the application uses them up, the witness waits too, and the cluster pauses.
func New(leases typed.LeaseInterface) distlock.Witness { return kube.NewWitness(clientGo{leases}) }

// InCluster returns a witness that uses the pod's service account and namespace. It calls no
// server. It fails outside a pod, and in a pod without the token of its service account. The
// witness reads the token and the CA for each call, so it follows their rotation.
//
// [Configure] sets this witness, and the rest of the recommended setup.
func InCluster() (distlock.Witness, error) { return inCluster(kube.OwnEnvironment()) }

// inCluster calls through client-go, because callers may test for its errors. It does not use
// rest.InClusterConfig, which only logs a missing certificate or token.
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
		QPS:       -1, // no rate limiter, because the cluster limits the rate of its own calls
	})
	if err != nil {
		return nil, fmt.Errorf("kubewitness: %w", err)
	}
	return New(client.Leases(a.Namespace)), nil
}
