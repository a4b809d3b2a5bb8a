package kube

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"sync/atomic"
	"time"
)

// errNoPod means that the API server itself, rather than a proxy, reported that a pod doesn't
// exist.
var errNoPod = errors.New("the pod does not exist")

// zoneLabel is the label that Kubernetes copies from the Node to a pod when scheduling it. This
// requires the PodTopologyLabelsAdmission feature, which is enabled by default since 1.35.
const zoneLabel = "topology.kubernetes.io/zone"

// platform is a [distlock.Platform] that reads Pod objects. All fields except zone are immutable.
type platform struct {
	client client
	group  string
	self   process      // lease is unset, because the Lease may not exist yet
	zone   atomic.Value // a string, set by Self
}

func newPlatform(a Account, group string) *platform {
	mounts, _ := os.ReadFile("/proc/self/mountinfo") // without it, the container is unknown
	return &platform{client: client{a}, group: group, self: process{
		podName:   a.claims.Pod.Name,
		pod:       a.claims.Pod.UID,
		container: containerIn(string(mounts), a.claims.Pod.UID),
		began:     time.Now().Unix(),
		nonce:     rand.Text(),
	}}
}

// Self returns this process's ID and its node's name. It first checks that the API server knows our
// pod. Otherwise we'd hand out an ID for a pod that nobody can look up, and the process would
// appear to have terminated.
func (p *platform) Self(ctx context.Context) (id, machine string, err error) {
	self := p.self
	if self.podName == "" || self.pod == "" {
		return "", "", errors.New("kubewitness: the token is not bound to a pod; use automountServiceAccountToken instead of a token from a Secret")
	}
	pod, err := p.readPod(ctx, self.podName)
	switch {
	case err != nil:
		return "", "", err
	case pod.UID != self.pod:
		return "", "", fmt.Errorf("kubewitness: Pod %q has UID %s, but the token is bound to %s", self.podName, pod.UID, self.pod)
	case pod.Status.isTerminal():
		return "", "", fmt.Errorf("kubewitness: Pod %q is in phase %s even though this process is running", self.podName, pod.Status.Phase)
	case pod.Spec.NodeName == "":
		return "", "", fmt.Errorf("kubewitness: the Pod %q has no node", self.podName)
	}
	if self.lease, err = p.readLeaseUID(ctx); err != nil {
		return "", "", err
	}
	// This process is running, so any exit that the status already shows was a predecessor's. That
	// exit can appear to be later than began if the node's clock was set back.
	self.began = max(self.began, self.containerFinished(pod))
	p.zone.Store(pod.Labels[zoneLabel])
	return self.id(), pod.Spec.NodeName, nil
}

// Zone returns the zone label from the pod that Self read, or "".
func (p *platform) Zone() string {
	zone, _ := p.zone.Load().(string)
	return zone
}

func (p *platform) Gone(ctx context.Context, id string) (bool, error) {
	other, ok := parseProcess(id)
	if !ok {
		return false, nil // the ID is from another kind of Platform
	}
	switch pod, err := p.readPod(ctx, other.podName); {
	case errors.Is(err, errNoPod):
	case err != nil, !other.hasTerminated(pod):
		return false, err
	}
	// Check that the ID refers to this Kubernetes cluster and namespace. We read the Lease last to
	// save requests, because a whole fleet may be polling a pod that is still running.
	lease, err := p.readLeaseUID(ctx)
	return err == nil && lease == other.lease, err
}

func (p *platform) readLeaseUID(ctx context.Context) (string, error) {
	ctx, c := begin(ctx, "get", leaseOf(p.group))
	lease, err := p.client.Get(ctx, c.name)
	switch {
	case c.isMissing(err):
		return "", fmt.Errorf("%w; set Group before Configure, or clear Config.Platform if the witness is not this Lease", c.explain(err))
	case err != nil:
		return "", c.explain(err)
	}
	return lease.UID, nil
}

func (p *platform) readPod(ctx context.Context, name string) (*podObject, error) {
	ctx, c := begin(ctx, "get", object{kind: "Pod", resource: "pods", name: name, rights: "get on pods"})
	pod, err := p.client.getPod(ctx, name)
	switch {
	case c.isMissing(err):
		return nil, c.explain(errNoPod)
	case err != nil:
		return nil, c.explain(err)
	case pod.Name != name || pod.UID == "":
		return nil, c.explain(errors.New("the response is not the requested Pod"))
	}
	return pod, nil
}
